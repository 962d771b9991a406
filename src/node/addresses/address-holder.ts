/**
 * Brings the addresses of load balancers to this node: those that the ConfigMap `kube-system/skein-address-holders`
 * names it for.
 *
 * Each is put on the link's interface for two seconds and renewed twice a second, so that the kernel takes it away by
 * itself when the agent hangs. Before it is taken, the link is asked whether somebody else answers for it, and as long
 * as one does it is not; afterwards it is announced, and again after a second and every ten seconds, since a network
 * that healed has old entries. Should two have taken it in the same moment, on both sides of a split say, the one with
 * the higher hardware address gives it up.
 *
 * Without a cable the machine gives all of them up: another one has them when it is plugged in again.
 *
 * One round at a time. Without an address to hold nothing runs.
 */
import { poll } from '../../base/poll.js';
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { parseAddress, specialRangeOf, type IpAddress } from '../../base/ip-address.js';
import type { Iproute } from '../../platform/host/network-languages.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { runOrThrow, type Command, type CommandResult } from '../../platform/host/command.js';
import { groupOf } from '../../platform/host/programs.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { ADDRESS_HOLDERS, readHolders } from '../../api/skein/address-holders.js';
import { CONFIGMAPS } from '../../api/resource.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Informer } from '../../client/informer.js';
import {
  announce,
  probeAddress,
  deleteAddressCommand,
  interfaceStateOf,
  showLinkCommand,
  addAddressCommand,
} from './neighbours.js';

export interface AddressHolderDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly command: Command;
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
}

export interface AddressHolderOptions {
  readonly nodeName: string;
  /** The node's own address: the others go to its interface. */
  readonly address: () => string;
}

const LIFETIME_S = 2;
const RENEW_MS = 500;
const ANNOUNCE_MS = 10_000;
/** The delay before the first check whether another machine took the address at the same moment. */
const SECOND_LOOK_MS = 1_000;
/**
 * The interval between probes of a machine that is about to lose an address, and how long probing continues without a
 * pause.
 */
const ASK_AGAIN_MS = 100;
const IMPATIENT_MS = 2 * LIFETIME_S * 1000;

interface Held {
  readonly device: string;
  renewedMs: number;
  announcedMs: number;
}

export class AddressHolder implements Service {
  readonly name = 'node/addresses';
  private readonly maps: Informer<ConfigMap>;
  private wanted: ReadonlySet<IpAddress> = new Set();
  private readonly held = new Map<IpAddress, Held>();
  private readonly asking = new Map<string, Promise<void>>();
  private cancel: Cancel | undefined;
  private renewing: Promise<void> | undefined;
  /** Addresses that have been reported as in use by other machines. */
  private readonly taken = new Set<string>();
  /** Programs that have been reported as missing. */
  private readonly missing = new Set<string>();

  constructor(
    private readonly deps: AddressHolderDeps,
    private readonly options: AddressHolderOptions,
  ) {
    this.maps = new Informer(deps, CONFIGMAPS, { fieldSelector: `metadata.name=${ADDRESS_HOLDERS.name}` });
    const look = (map: ConfigMap | undefined) => {
      if (map && map.metadata.namespace !== ADDRESS_HOLDERS.namespace) return;
      const mine = [...readHolders(map)].filter(([, node]) => node === options.nodeName);
      this.wanted = new Set(mine.flatMap(([ip]) => parseAddress(ip) ?? []).filter((ip) => !specialRangeOf(ip)));
      this.tick();
    };
    this.maps.addHandler({ onUpsert: look, onDelete: () => look(undefined) });
  }

  start(): Promise<void> {
    return this.maps.start();
  }

  /** Gives everything up at once, so that another node need not wait. */
  async stop(): Promise<void> {
    await this.maps.stop();
    this.wanted = new Set();
    this.cancel?.();
    await this.renewing;
    await Promise.all(this.asking.values());
    await this.renew().catch((error: unknown) => this.warn('cannot release load balancer addresses', error));
  }

  /** The addresses that this node answers for now. */
  addresses(): readonly string[] {
    return [...this.held.keys()];
  }

  private tick(): void {
    const { clock } = this.deps;
    // A slow round has already used up part of the lifetime.
    const nextMs = clock.monotonicMs() + RENEW_MS;
    this.renewing ??= this.renew()
      .catch((error: unknown) => this.warn('cannot renew load balancer addresses', error))
      .finally(() => {
        this.renewing = undefined;
        this.cancel?.();
        const some = this.wanted.size + this.held.size > 0;
        if (!some) this.deps.faults?.set('AddressesNotAnnounced', undefined);
        this.cancel = some ? clock.timer(Math.max(0, nextMs - clock.monotonicMs()), () => this.tick()) : undefined;
      });
  }

  private async renew(): Promise<void> {
    const { clock } = this.deps;
    const now = clock.monotonicMs();
    const lines: Iproute[] = [];
    for (const [ip, held] of this.held) {
      if (!this.wanted.has(ip)) {
        this.held.delete(ip);
        lines.push(deleteAddressCommand(ip, held.device));
      } else if (now - held.renewedMs >= LIFETIME_S * 1000) {
        // Too late: the kernel has taken it away, and another node may have it.
        this.held.delete(ip);
        this.deps.log.warn('a load balancer address was not renewed in time', { ip });
      } else {
        held.renewedMs = now;
        lines.push(addAddressCommand(ip, held.device, LIFETIME_S));
      }
    }
    // What has just expired cannot be deleted: the others go on.
    if (lines.length > 0) {
      const devices = new Set([...this.held.values()].map(({ device }) => device));
      const { stdout } = await this.batch([...lines, ...[...devices].map(showLinkCommand)]);
      const lost = [...this.held].filter(([, { device }]) => !interfaceStateOf(stdout, device).pluggedIn);
      for (const [ip] of lost) this.held.delete(ip);
      if (lost.length > 0) await this.batch(lost.map(([ip, { device }]) => deleteAddressCommand(ip, device)));
    }
    for (const ip of this.wanted) {
      const held = this.held.get(ip);
      if (this.asking.has(ip) || (held && now - held.announcedMs < ANNOUNCE_MS)) continue;
      const asked = (held ? this.check(ip, held) : this.take(ip))
        .catch((error: unknown) => this.warn('cannot acquire a load balancer address', error))
        .finally(() => this.asking.delete(ip));
      this.asking.set(ip, asked);
    }
  }

  private batch(lines: readonly Iproute[]): Promise<CommandResult> {
    return this.deps.command.run('ip', ['-force', '-batch', '-'], { input: `${lines.join('\n')}\n` });
  }

  private async take(ip: IpAddress): Promise<void> {
    const { clock, command, log } = this.deps;
    const device = await this.device();
    if (!interfaceStateOf(await runOrThrow(command, 'ip', showLinkCommand(device).split(' ')), device).pluggedIn)
      return;
    const isFree = await poll(clock, ASK_AGAIN_MS, IMPATIENT_MS, async (isLate) => {
      const other = await probeAddress(command, ip, device, true);
      if (other === undefined || !this.wanted.has(ip)) return other === undefined;
      if (!isLate()) return undefined;
      this.complain(ip, other);
      return false;
    });
    if (!isFree) return;
    this.taken.delete(ip);
    if (!this.wanted.has(ip)) return;
    await runOrThrow(command, 'ip', addAddressCommand(ip, device, LIFETIME_S).split(' '));
    const now = clock.monotonicMs();
    this.held.set(ip, { device, renewedMs: now, announcedMs: now - ANNOUNCE_MS + SECOND_LOOK_MS });
    log.info('announcing a load balancer address', { ip, device });
    await announce(command, ip, device);
    this.deps.faults?.set('AddressesNotAnnounced', undefined);
  }

  private async check(ip: IpAddress, held: Held): Promise<void> {
    held.announcedMs = this.deps.clock.monotonicMs();
    const other = await probeAddress(this.deps.command, ip, held.device);
    if (other !== undefined) {
      const link = await runOrThrow(this.deps.command, 'ip', showLinkCommand(held.device).split(' '));
      const own = interfaceStateOf(link, held.device).address;
      this.deps.log.warn('address conflict: another machine also answers ARP or NDP for it', {
        ip,
        other,
        yields: own > other,
      });
      if (own > other && this.held.delete(ip)) {
        await this.deps.command.run('ip', deleteAddressCommand(ip, held.device).split(' '));
        return;
      }
    }
    await announce(this.deps.command, ip, held.device);
    this.deps.faults?.set('AddressesNotAnnounced', undefined);
  }

  /** The interface that has the node's own address. */
  private async device(): Promise<string> {
    const text = await runOrThrow(this.deps.command, 'ip', ['-o', '-4', 'addr', 'show']);
    const own = this.options.address();
    const line = text.split('\n').find((one) => one.includes(` inet ${own}/`));
    const device = line?.split(/\s+/)[1];
    if (device === undefined) throw new Error(`no interface has this node's address ${own}`);
    return device;
  }

  /**
   * Reports an address in use. No previous node holds it this long, so it most likely belongs to some other machine and
   * is in the pool by mistake.
   */
  private complain(ip: IpAddress, other: string): void {
    if (this.taken.has(ip)) return;
    this.taken.add(ip);
    this.deps.log.warn('a load balancer address is in use by another machine', { ip, other });
    this.deps.nodeEvent(
      'AddressInUse',
      `the load balancer's address ${ip} is not served: another machine answers for it (${other}). Is it free for the address pool?`,
    );
  }

  private warn(what: string, error: unknown): void {
    const text = errorText(error);
    this.deps.log.warn(what, { error: text });
    const program = /spawn (\S+) ENOENT/.exec(text)?.[1] ?? '';
    if (!['arping', 'ndisc6', 'ndptool'].includes(program)) return;
    const cause = `${program} is missing (Debian: apt install ${groupOf(program)?.packages.join(' ')})`;
    this.deps.faults?.set('AddressesNotAnnounced', cause);
    if (this.missing.has(program)) return;
    this.missing.add(program);
    this.deps.nodeEvent(
      'AddressesNotAnnounced',
      `addresses of load balancers cannot be announced by this node: ${cause}`,
    );
  }
}
