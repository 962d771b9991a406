/**
 * The agent serves some Services itself: the cluster's DNS and the API. So that pods keep working while it is stopped,
 * upgraded, frozen or without CPU time, the kernel records the agent's last heartbeat in a list of its `recent` match.
 * When the heartbeat is too old, the rules lead to other nodes' agents without having to be changed.
 */
import { writeFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import type { Command } from '../../platform/host/command.js';
import { ipt } from '../../platform/host/network-languages.js';

/** The manager of the EndpointSlices of Services that agents serve. */
export const SERVED_BY_AGENTS = 'node-dns.skein.dev';

const LIST = 'skein-agent';
const RENEWED_EVERY_MS = 1_000;
const VALID_SECONDS = 3;

/** Matches packets to an address for which this node's agent has sent a recent heartbeat. */
export const WHILE_AGENT_ALIVE = ipt`-m recent --name ${ipt.identifier(LIST)} --rcheck --seconds ${VALID_SECONDS} --rdest`;

export class AgentHeartbeat {
  private cancel: (() => void) | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly command: Command },
    /** The addresses of the Services that the agent serves. */
    private readonly addresses: readonly string[],
    private readonly folder = '/proc/net/xt_recent',
  ) {}

  /** Whether this kernel keeps such lists. */
  async isSupported(): Promise<boolean> {
    const exists = () =>
      access(this.folder).then(
        () => true,
        () => false,
      );
    if (await exists()) return true;
    await this.deps.command.run('modprobe', ['-q', 'xt_recent']).catch(() => undefined);
    return exists();
  }

  begin(): void {
    this.cancel ??= this.deps.clock.interval(RENEWED_EVERY_MS, () => this.say('+'));
    this.say('+');
  }

  /** Takes effect immediately, rather than when the last heartbeat expires. */
  end(): void {
    this.cancel?.();
    this.cancel = undefined;
    this.say('-');
  }

  /** A few microseconds: by way of other threads it would wake this one three times. */
  private say(sign: '+' | '-'): void {
    try {
      for (const address of this.addresses)
        writeFileSync(join(this.folder, LIST), `${sign}${address}\n`, { flag: 'r+' });
    } catch {
      // The list is there from the first rule on that names it.
    }
  }
}
