/**
 * Where this machine is reached: the configured address, or the one by which it reaches others. That one may change
 * while the agent runs (DHCP, another network), and listeners hear of it.
 *
 * An address is kept for as long as the machine has it, whatever routes come and go (a VPN, a second cable), and also
 * while the machine has none at all. It is remembered across restarts.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { existsSync } from 'node:fs';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';

/** An IPv4 address of this machine that is not loopback. */
export interface OwnAddress {
  readonly device: string;
  readonly ip: string;
  /** A bridge's: Docker's, of virtual machines, or the machine's own place in a network. */
  readonly isBridge: boolean;
}

export interface MachineNetwork {
  readonly addresses: readonly OwnAddress[];
  /** What the default route leaves by. */
  readonly defaultDevice: string | undefined;
}

export interface MachineAddressDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly read?: () => Promise<MachineNetwork>;
  /** Notifies when the address should be checked again. */
  readonly events?: { onChange(listener: () => void): Cancel };
}

const LOOPBACK = '127.0.0.1';
const FILE = 'address';
/** The interval between checks that no event has triggered, in milliseconds. */
const LOOK_MS = 10_000;
/** What changes an address takes it away and gives it in several steps. */
const SETTLE_MS = 300;

const isLinkLocal = (ip: string) => ip.startsWith('169.254.');

/**
 * The address to be known by. Pure. One that is there stays; else that of the default route's device, else any that is
 * not a bridge's, for those are the same on many machines; without one, the last.
 */
export function chooseAddress({ addresses, defaultDevice }: MachineNetwork, last: string | undefined): string {
  const usable = addresses.filter(({ ip }) => !isLinkLocal(ip));
  if (last !== undefined && usable.some(({ ip }) => ip === last)) return last;
  const byRoute = usable.find(({ device }) => device === defaultDevice);
  return (byRoute ?? usable.find(({ isBridge }) => !isBridge))?.ip ?? last ?? LOOPBACK;
}

/** The device of the default route in the text of /proc/net/route; of several the one with the lowest metric. Pure. */
export function defaultDeviceOf(routes: string): string | undefined {
  return (
    routes
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
      // VPNs add 0.0.0.0/1 and 128.0.0.0/1 beside the default route: their destination is 0 as well, their mask is not.
      .filter(([, destination, , , , , , mask]) => destination === '00000000' && mask === '00000000')
      .toSorted((a, b) => Number(a[6]) - Number(b[6]))[0]?.[0]
  );
}

/** The name is checked too, because a container may see the devices of another network namespace in /sys. */
const isBridge = (device: string) =>
  /^(skein|docker|podman|cni|virbr|lxcbr|br-)/.test(device) || existsSync(`/sys/class/net/${device}/bridge`);

async function readNetwork(): Promise<MachineNetwork> {
  const routes = await readFile('/proc/net/route', 'utf8').catch(() => '');
  const addresses = Object.entries(networkInterfaces()).flatMap(([device, list]) =>
    (list ?? [])
      .filter(({ family, internal }) => family === 'IPv4' && !internal)
      .map(({ address }) => ({ device, ip: address, isBridge: isBridge(device) })),
  );
  return { addresses, defaultDevice: defaultDeviceOf(routes) };
}

export class MachineAddress implements Service {
  readonly name = 'machine-address';
  private readonly listeners = new Set<() => void>();
  private cancels: Cancel[] = [];
  private cancelLook: Cancel = () => undefined;
  private looking: Promise<void> = Promise.resolve();

  private constructor(
    private readonly deps: MachineAddressDeps,
    private readonly options: {
      readonly dataDir: string;
      readonly address?: string | undefined;
      readonly listenAddress?: string | undefined;
    },
    private network: MachineNetwork,
    private chosen: string,
  ) {}

  /** `address`: the configured one, which need not be on this machine. */
  static async find(deps: MachineAddressDeps, options: MachineAddress['options']): Promise<MachineAddress> {
    const network = await (deps.read ?? readNetwork)();
    const last = await readFile(join(options.dataDir, FILE), 'utf8').catch(() => '');
    return new MachineAddress(deps, options, network, chooseAddress(network, last.trim() || undefined));
  }

  /** Where others reach this machine. */
  get current(): string {
    return this.options.address ?? this.chosen;
  }

  /** An address that this machine itself has: the current one, unless that is mapped to it (NAT). */
  get own(): string {
    const { address } = this.options;
    return address !== undefined && this.has(address) ? address : this.chosen;
  }

  /**
   * Everything that the machine may be called by: bridges but the one that it is reached by belong to what runs on it.
   */
  get all(): readonly string[] {
    const others = this.network.addresses.filter(({ isBridge, ip }) => !isBridge && !isLinkLocal(ip));
    return [...new Set([this.current, this.own, ...others.map(({ ip }) => ip)])];
  }

  /** False while the machine has no address to be reached at. A device that has lost its carrier has none. */
  get hasLink(): boolean {
    return this.has(this.own);
  }

  /** Whether that address is on this machine. */
  has(ip: string): boolean {
    return ip.startsWith('127.') || this.network.addresses.some((one) => one.ip === ip);
  }

  /**
   * A peer and this machine reached each other at that address of it: it is the one to be known by, unless one is
   * configured.
   */
  async prefer(ip: string | undefined): Promise<void> {
    const { address, listenAddress } = this.options;
    if (ip === undefined || ip === this.chosen || (address ?? listenAddress) !== undefined) return;
    if (isLinkLocal(ip) || !this.network.addresses.some((one) => one.ip === ip)) return;
    this.deps.log.info('peers reach this machine at another address: set --address to override', {
      before: this.chosen,
      now: ip,
    });
    this.chosen = ip;
    await this.remember();
    for (const listener of this.listeners) listener();
  }

  /** Called after {@link current} or {@link all} changed. */
  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  async start(): Promise<void> {
    const soon = () => {
      this.cancelLook();
      this.cancelLook = this.deps.clock.timer(SETTLE_MS, () => this.look());
    };
    this.cancels = [this.deps.clock.interval(LOOK_MS, () => this.look())];
    if (this.deps.events) this.cancels.push(this.deps.events.onChange(soon));
    await this.remember();
  }

  async stop(): Promise<void> {
    this.cancelLook();
    for (const cancel of this.cancels.splice(0)) cancel();
    await this.looking;
  }

  private look(): void {
    this.looking = this.looking.then(() => this.update());
  }

  private async update(): Promise<void> {
    const before = { current: this.current, all: this.all.join() };
    this.network = await (this.deps.read ?? readNetwork)();
    this.chosen = chooseAddress(this.network, this.chosen === LOOPBACK ? undefined : this.chosen);
    if (this.all.join() === before.all) return;
    if (this.current !== before.current) {
      this.deps.log.info('this machine has another address', { before: before.current, now: this.current });
    }
    await this.remember();
    for (const listener of this.listeners) listener();
  }

  private async remember(): Promise<void> {
    const path = join(this.options.dataDir, FILE);
    try {
      await writeFile(`${path}.new`, `${this.chosen}\n`);
      await rename(`${path}.new`, path);
    } catch (error) {
      this.deps.log.warn('the address of this machine is not remembered', { error: errorText(error) });
    }
  }
}
