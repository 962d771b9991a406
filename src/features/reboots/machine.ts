/**
 * One machine's part: it runs the reboot command, and reports when its operating system needs a reboot.
 *
 * The machine decides last. It runs the command only for the boot that the round names, only while its Node is
 * annotated with that boot, and only shortly after it has answered the caller.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { isWindowOpen, type RebootWindow } from '../../api/skein/reboot-window.js';
import { REBOOT_BOOT, REBOOT_REQUIRED, WINDOW_OPEN } from '../../api/skein/reboots.js';
import { NODES } from '../../api/resource.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Client } from '../../client/client.js';
import { NodeCallError, type NodeHandlers, type ParametersOf, type ResultOf } from '../../client/node-calls/calls.js';
import { conditionPatch } from './condition-patch.js';

/** How long after the machine's answer a command that is based on it stays valid. */
export const ANSWER_VALID_MS = 30_000;
/** The interval at which a machine with a window checks whether it needs a reboot. */
const CHECK_MS = 60_000;

/** The operating system. */
export interface Host {
  /** Differs after each reboot, and survives a restart of the agent. */
  readonly boot: string;
  /** Why this agent must not reboot the machine. */
  readonly refusal: string | undefined;
  /** Whether an update has asked for a reboot during this boot. */
  needsReboot(): Promise<boolean>;
  /** Why updates will never ask for one. */
  readonly unasked?: string | undefined;
  /** Whether a program blocks shutdowns, as APT does while it installs packages. */
  isInhibited?(): Promise<boolean>;
  /** Rejects if the command fails. */
  reboot(): Promise<void>;
}

export interface MachineDeps {
  readonly client: Pick<Client, 'get' | 'patch'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly host: Host;
}

export interface MachineSettings {
  readonly nodeName: string;
  readonly window: RebootWindow | undefined;
  readonly allowDowntime: boolean;
}

export class Machine implements Service {
  readonly name = 'reboot-window';
  private attempt: { readonly round: string; failure?: string } | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: MachineDeps,
    private readonly settings: MachineSettings,
  ) {}

  readonly handlers: NodeHandlers = {
    'reboot.state': () => this.state(),
    'reboot.start': (order) => this.reboot(order),
  };

  /** A machine without a window is started only to remove the condition that it reported while it had one. */
  start(): Promise<void> {
    const { clock, log, host } = this.deps;
    const reason = this.settings.window && (host.refusal ?? host.unasked);
    if (reason !== undefined) log.warn('the reboot window has no effect', { reason });
    this.deps.faults?.set('RebootWindowIgnored', reason);
    const check = () =>
      void this.report().catch((error: unknown) => {
        log.debug('the need for a reboot was not reported', { error: errorText(error) });
      });
    this.cancel = clock.interval(CHECK_MS, check);
    check();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  private isOpen(): boolean {
    const { window } = this.settings;
    return window !== undefined && isWindowOpen(window, this.deps.clock.nowMs());
  }

  private async report(): Promise<void> {
    const { client, clock, host } = this.deps;
    const { nodeName, window } = this.settings;
    const reason = this.isOpen() ? WINDOW_OPEN : 'WindowClosed';
    const wanted = window && (await host.needsReboot()) ? { reason, message: 'An update needs a reboot' } : undefined;
    const patch = conditionPatch(await client.get(NODES, '', nodeName), REBOOT_REQUIRED, wanted, clock.nowMs());
    if (patch) await client.patch(NODES, '', nodeName, 'merge', patch, { subresource: 'status' });
    if (!window) this.cancel?.();
  }

  private async state(): Promise<ResultOf<'reboot.state'>> {
    const { clock, host } = this.deps;
    const isDue = this.isOpen() && (await host.needsReboot()) && !(await host.isInhibited?.());
    return {
      boot: host.boot,
      nowMs: clock.nowMs(),
      refusal: host.refusal,
      attempt: this.attempt && { ...this.attempt },
      due: isDue ? { allowDowntime: this.settings.allowDowntime } : undefined,
    };
  }

  private async reboot({ boot, round, answeredMs }: ParametersOf<'reboot.start'>): Promise<object> {
    const { client, clock, log, host } = this.deps;
    if (boot !== host.boot) throw new NodeCallError(409, 'the machine has booted since the request');
    const isInhibited = await host.isInhibited?.();
    // The right to `nodes/proxy` reaches this method, but cannot write the annotation.
    const node = await client.get(NODES, '', this.settings.nodeName);
    if (node.metadata.annotations?.[REBOOT_BOOT] !== boot) throw new NodeCallError(403, "it is not this node's turn");
    if (Math.abs(clock.nowMs() - answeredMs) > ANSWER_VALID_MS) throw new NodeCallError(409, 'the request has expired');
    if (this.attempt?.round === round) return {};
    // The coordinator repeats its command until the machine reports an attempt.
    if (isInhibited) throw new NodeCallError(409, 'a program blocks shutdowns: see `systemd-inhibit --list`');
    const attempt: NonNullable<Machine['attempt']> = (this.attempt = { round });
    log.info('rebooting this machine');
    host.reboot().catch(async (error: unknown) => {
      log.error('the reboot command failed', { error: errorText(error) });
      if (await host.isInhibited?.()) this.attempt = undefined;
      else attempt.failure = errorText(error);
    });
    return {};
  }
}
