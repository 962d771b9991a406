/**
 * Keeps trying to reach every peer that is known, for ever, with capped back-off. Of two peers that know each other the
 * one with the lower id dials; the other one waits a little and then dials as well, in case only its way is open.
 */
import { isIP } from 'node:net';
import { backoffMs } from '../../base/backoff.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { AddressBookEntry } from './admission.js';
import { parseHostPort } from './address.js';

export interface DialerOptions {
  /** First and longest wait between tries, in milliseconds. */
  readonly baseMs: number;
  readonly maxMs: number;
  /** How much longer the peer with the higher id waits, in milliseconds. */
  readonly politenessMs: number;
  /** How many peers and addresses are remembered; those that failed most often go first. */
  readonly maxTargets: number;
}

interface Target {
  readonly key: string;
  readonly id: string | undefined;
  addresses: readonly string[];
  failures: number;
  state: 'waiting' | 'dialing' | 'connected';
  /** Connected through a relay: a direct connection is still tried, but less often. */
  relayed: boolean;
  wasConnected?: true;
  cancel: Cancel;
}

/** How many addresses of one peer are kept: also of networks that it may come back to. */
const MAX_ADDRESSES = 16;
/** How many addresses are tried at a time, since one that does not answer uses half of the dial timeout. */
const AT_ONCE = 2;
/** The longest wait between direct dials of a peer that is connected through a relay, in milliseconds. */
const RELAYED_MAX_MS = 15_000;
/** Most cuts are short: so many tries after a direct connection broke wait at most a quarter of the longest time. */
const EAGER_TRIES = 40;

/** Returns the next addresses in rotation, beginning with the most recently reported. */
function tried({ addresses, failures }: Pick<Target, 'addresses' | 'failures'>): readonly string[] {
  if (addresses.length <= AT_ONCE) return addresses;
  return Array.from({ length: AT_ONCE }, (_, i) => addresses[(failures * AT_ONCE + i) % addresses.length] ?? '');
}

/** A DNS name stays right when a peer's IP addresses change: it is tried early, and never pushed out by them. */
function namesSecond(addresses: readonly string[]): string[] {
  const isIp = (address: string) => Number(isIP(parseHostPort(address)?.host ?? '') > 0);
  return [...addresses.slice(0, 1), ...addresses.slice(1).toSorted((a, b) => isIp(a) - isIp(b))];
}

export class Dialer {
  private readonly targets = new Map<string, Target>();
  private stopped = true;

  /** @param dial tries once; resolves when connected (or already so), rejects otherwise. */
  constructor(
    private readonly selfId: string,
    private readonly deps: { readonly clock: Clock; readonly random: Random },
    private readonly options: DialerOptions,
    private readonly dial: (id: string | undefined, addresses: readonly string[]) => Promise<void>,
    private readonly onChange: () => void,
  ) {}

  start(): void {
    this.stopped = false;
    for (const target of this.targets.values()) if (target.state === 'waiting') this.schedule(target);
  }

  stop(): void {
    this.stopped = true;
    for (const target of this.targets.values()) target.cancel();
  }

  /** Records a peer's addresses. The most recently reported ones come first. */
  add(id: string | undefined, addresses: readonly string[], ownAddresses: readonly string[]): void {
    const usable = addresses.filter((address) => parseHostPort(address) && !ownAddresses.includes(address));
    if (id === this.selfId || usable.length === 0) return;
    if (id === undefined) {
      for (const address of usable) if (!this.knows(address)) this.insert(address, undefined, [address]);
      return;
    }
    const present = this.targets.get(id);
    const merged = namesSecond([...new Set([...usable, ...(present?.addresses ?? [])])]).slice(0, MAX_ADDRESSES);
    for (const address of merged) this.remove(address);
    if (!present) this.insert(id, id, merged);
    else if (merged.join() !== present.addresses.join()) {
      present.addresses = merged;
      present.failures = 0;
      if (present.state === 'waiting') this.schedule(present);
      this.onChange();
    }
  }

  /** Records that the peer is connected; `via` is the address it was dialled at, if it was dialled. */
  connected(id: string, addresses: readonly string[], via: string | undefined, ownAddresses: readonly string[]): void {
    this.add(id, via === undefined ? addresses : [via, ...addresses], ownAddresses);
    if (via !== undefined) this.remove(via);
    const target = this.targets.get(id);
    if (!target) return;
    target.cancel();
    target.state = 'connected';
    target.wasConnected = true;
    target.failures = 0;
  }

  relayed(id: string, addresses: readonly string[], ownAddresses: readonly string[]): void {
    this.add(id, addresses, ownAddresses);
    const target = this.targets.get(id);
    if (target) target.relayed = true;
  }

  disconnected(id: string): void {
    const target = this.targets.get(id);
    if (!target) return;
    target.state = 'waiting';
    target.relayed = false;
    this.schedule(target);
  }

  /** Dials that peer without waiting for its back-off. False when no address of it is known. */
  hurry(id: string): boolean {
    const target = this.targets.get(id);
    if (target?.state === 'waiting' && !this.stopped) {
      target.cancel();
      this.attempt(target);
    }
    return target !== undefined;
  }

  /** Stops trying to reach that peer. */
  forget(id: string): void {
    this.remove(id);
    this.onChange();
  }

  addressesOf(id: string): readonly string[] {
    return this.targets.get(id)?.addresses ?? [];
  }

  entries(): readonly AddressBookEntry[] {
    return [...this.targets.values()].map(({ id, addresses }) =>
      id === undefined ? { addresses } : { id, addresses },
    );
  }

  private knows(address: string): boolean {
    for (const target of this.targets.values()) if (target.addresses.includes(address)) return true;
    return false;
  }

  private insert(key: string, id: string | undefined, addresses: readonly string[]): void {
    if (this.targets.size >= this.options.maxTargets) this.evict();
    const target: Target = { key, id, addresses, failures: 0, state: 'waiting', relayed: false, cancel() {} };
    this.targets.set(key, target);
    this.schedule(target);
    this.onChange();
  }

  private evict(): void {
    let worst: Target | undefined;
    for (const target of this.targets.values())
      if (target.state !== 'connected' && target.failures >= (worst?.failures ?? 0)) worst = target;
    if (worst) this.remove(worst.key);
  }

  private remove(key: string): void {
    this.targets.get(key)?.cancel();
    this.targets.delete(key);
  }

  private schedule(target: Target): void {
    target.cancel();
    if (this.stopped) return;
    const { baseMs } = this.options;
    const isEager = target.wasConnected && target.failures <= EAGER_TRIES;
    const maxMs = target.relayed ? RELAYED_MAX_MS : this.options.maxMs / (isEager ? 4 : 1);
    const polite = target.id !== undefined && target.id < this.selfId ? this.options.politenessMs : 0;
    const retry = backoffMs(target.failures, { baseMs, maxMs, jitter: 0.5 }, this.deps.random);
    target.cancel = this.deps.clock.timer(polite + (target.failures === 0 ? 0 : retry), () => this.attempt(target));
  }

  private attempt(target: Target): void {
    target.state = 'dialing';
    this.dial(target.id, tried(target)).then(
      () => this.ended(target, false),
      () => this.ended(target, true),
    );
  }

  /** A try is over. One that succeeded still counts as failed until the peer is admitted. */
  private ended(target: Target, failed: boolean): void {
    if (this.targets.get(target.key) !== target || target.state !== 'dialing') return;
    target.failures += failed || target.id !== undefined ? 1 : 2;
    target.state = 'waiting';
    this.schedule(target);
  }
}
