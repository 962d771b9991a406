/**
 * Watches the sockets of this machine's programs while a port is published, and leaves their ports to them.
 *
 * A port is checked before it is first served. After that, a change must be seen twice: a program may be restarting,
 * and a client's UDP socket may have the number for a moment. A port that is being served goes only to a system user's
 * program, which may start late at a boot, or to the program that had it before. So no other user can take it.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { portsInUseMessage, portText } from '../../api/skein/blocked-ports.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { specialRangeOf, type IpAddress } from '../../base/ip-address.js';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { collides, parseListeners, restricted, type Listener, type Wish } from './listeners.js';
import type { ProxyState } from './model.js';

const SCAN_MS = { usual: 10_000, contested: 2_000 };
/** UID_MIN of login.defs(5). */
const FIRST_PERSON = 1_000;

export interface ProgramPortsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly command: Command;
  readonly faults?: FaultReporter;
}

export interface Machine {
  isOwnAddress(ip: IpAddress): boolean;
  /** Whether the socket is the agent's or its Ingress proxy's. Other rules settle those ports. */
  isOwnListener(listener: Listener): boolean;
}

interface Watched {
  readonly wish: Wish;
  isTaken: boolean;
  /** Whether the last scan found the opposite. */
  isDoubted: boolean;
  /** The user whose program had the port. */
  formerUid: number | undefined;
}

const keyOf = ({ kind, owner, family, address, ...port }: Wish) =>
  [kind, owner, family, address, portText(port)].join();

export class ProgramPorts {
  private watched = new Map<string, Watched>();
  private listeners: ReadonlyMap<string, readonly Listener[]> = new Map();
  private failure: string | undefined;
  private cancel: Cancel | undefined;
  private isStopped = false;

  /** `onChange` is called when the rules must change. */
  constructor(
    private readonly deps: ProgramPortsDeps,
    private readonly machine: Machine,
    private readonly onChange: () => void,
  ) {}

  get taken(): Wish[] {
    return [...this.watched.values()].flatMap(({ wish, isTaken }) => (isTaken ? [wish] : []));
  }

  /** Makes the ports of these states the watched ones. Call it before their rules are written. */
  async watch(states: readonly ProxyState[]): Promise<void> {
    const wishes = new Map<string, Wish>();
    for (const state of states) restricted(state, (wish) => Boolean(wishes.set(keyOf(wish), wish)));
    if ([...wishes.keys()].some((key) => !this.watched.has(key))) await this.scan();
    const before = this.watched;
    this.watched = new Map();
    for (const [key, wish] of wishes) {
      const [holder] = before.has(key) ? [] : this.holdersOf(wish);
      const fresh = { wish, isTaken: holder !== undefined, isDoubted: false, formerUid: holder?.uid };
      this.watched.set(key, before.get(key) ?? fresh);
    }
    const { taken } = this;
    this.deps.faults?.set('PublishedPortInUse', taken.length > 0 ? portsInUseMessage(taken) : undefined);
    // A conflict that has just begun must not wait for the slow timer to end.
    if (taken.some((wish) => !before.has(keyOf(wish)))) this.unschedule();
    this.schedule();
  }

  allows(wish: Wish): boolean {
    return !this.watched.get(keyOf(wish))?.isTaken;
  }

  stop(): void {
    this.isStopped = true;
    this.unschedule();
  }

  private unschedule(): void {
    this.cancel?.();
    this.cancel = undefined;
  }

  private holdersOf(wish: Wish): Listener[] {
    const isOfMachine = (ip: IpAddress) => specialRangeOf(ip) === 'loopback' || this.machine.isOwnAddress(ip);
    return (this.listeners.get(portText(wish)) ?? []).filter(
      (one) => collides(one, wish, isOfMachine) && !this.machine.isOwnListener(one),
    );
  }

  private schedule(): void {
    if (this.cancel || this.isStopped || this.watched.size === 0) return;
    const isContested = [...this.watched.values()].some(({ isTaken, isDoubted }) => isTaken || isDoubted);
    this.cancel = this.deps.clock.timer(SCAN_MS[isContested ? 'contested' : 'usual'], () => void this.review());
  }

  private async review(): Promise<void> {
    await this.scan();
    for (const one of this.watched.values()) {
      const holders = this.holdersOf(one.wish);
      const isTaken = holders.some(({ uid }) => one.isTaken || uid < FIRST_PERSON || uid === one.formerUid);
      const isConfirmed = isTaken !== one.isTaken && one.isDoubted;
      one.isDoubted = isTaken !== one.isTaken && !isConfirmed;
      if (!isConfirmed) continue;
      one.isTaken = isTaken;
      this.onChange();
    }
    this.unschedule();
    this.schedule();
  }

  /** After a failure, the last result stays. */
  private async scan(): Promise<void> {
    try {
      const found = parseListeners(await runOrThrow(this.deps.command, 'ss', ['-Hlntue']));
      this.listeners = Map.groupBy(found, ({ port }) => port);
      this.failure = undefined;
    } catch (cause) {
      const error = errorText(cause);
      if (error !== this.failure) this.deps.log.warn("cannot list the ports of this machine's programs", { error });
      this.failure = error;
    }
  }
}
