/**
 * Immediately reports what others change in this machine's network: addresses and routes (DHCP, cleanup programs), and
 * rules (a firewall reload removes all iptables rules). An event is only a hint: listeners read the state themselves,
 * and also poll, because events can be lost and the monitoring program may be missing.
 */
import { backoffMs } from '../../base/backoff.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { follow, type Following } from '../../platform/host/line-monitor.js';
import type { Service } from '../../base/lifecycle.js';
import { ROUTE_PROTOCOL } from './model.js';

/** A program that prints a line for each event, and the change that a line means; undefined for irrelevant lines. */
export interface EventSource<Change> {
  readonly argv: readonly [string, ...string[]];
  readonly changeOf: (line: string) => Change | undefined;
  /** What may have been missed while the program was not there. */
  readonly missed?: Change;
}

export const ADDRESSES_AND_ROUTES: EventSource<'address' | 'route-lost'> = {
  argv: ['ip', 'monitor', 'address', 'route', 'rule'],
  changeOf(line) {
    if (/^(Deleted )?\d+: \S+ +inet /.test(line)) return 'address';
    return line.startsWith('Deleted ') && `${line} `.includes(` proto ${ROUTE_PROTOCOL} `) ? 'route-lost' : undefined;
  },
};

/**
 * Events of iptables' nf_tables backend; the other backend reports none. The monitor exits under a large burst of
 * events.
 */
export const RULES: EventSource<'rules-lost' | 'events-missed'> = {
  argv: ['stdbuf', '-oL', 'xtables-monitor', '--event'],
  // regex-exempt: one iptables rule, which only root can write.
  changeOf: (line) => (/ -D (PREROUTING|INPUT|FORWARD) .*-j (KUBE|SKEIN)-/.test(line) ? 'rules-lost' : undefined),
  missed: 'events-missed',
};

const RETRY = { baseMs: 1_000, maxMs: 60_000 } as const;

export class KernelEvents<Change extends string> implements Service {
  readonly name = 'kernel-events';
  private readonly listeners = new Set<(change: Change) => void>();
  private following: Following | undefined;
  private cancel: Cancel = () => undefined;
  private failures = 0;

  constructor(
    private readonly deps: { readonly clock: Clock },
    private readonly source: EventSource<Change>,
    private readonly program: typeof follow = follow,
  ) {}

  onChange(listener: (change: Change) => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  start(): Promise<void> {
    const { argv, changeOf, missed } = this.source;
    const [program, ...args] = argv;
    let told = false;
    this.following = this.program(program, args, {
      onLine: (line) => {
        this.failures = 0;
        told = true;
        this.tell(changeOf(line));
      },
      onEnd: () => {
        this.cancel = this.deps.clock.timer(backoffMs(++this.failures, RETRY), () => {
          void this.start();
          if (told) this.tell(missed);
        });
      },
    });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel();
    this.following?.stop();
    return Promise.resolve();
  }

  private tell(change: Change | undefined): void {
    if (change !== undefined) for (const listener of this.listeners) listener(change);
  }
}
