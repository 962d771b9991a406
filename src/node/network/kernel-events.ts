/**
 * Tells at once what others change in this machine's network: addresses and routes (DHCP, programs that tidy up), and
 * rules (a firewall that is read again takes all of iptables away). Only a hint: whoever listens looks for itself, and
 * now and then unasked, for events can be lost and the program that tells them may not be there.
 */
import { backoffMs } from '../../base/backoff.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { follow, type Following } from '../../host/line-monitor.js';
import type { Service } from '../../base/lifecycle.js';
import { ROUTE_PROTOCOL } from './model.js';

/** A program that prints a line for each event, and what a line is about; undefined of what concerns nobody here. */
export interface EventSource<Change> {
  readonly argv: readonly [string, ...string[]];
  readonly changeOf: (line: string) => Change | undefined;
  /** What may have been missed while the program was not there. */
  readonly missed?: Change;
}

export const ADDRESSES_AND_ROUTES: EventSource<'address' | 'route-lost'> = {
  argv: ['ip', 'monitor', 'address', 'route'],
  changeOf(line) {
    if (/^(Deleted )?\d+: \S+ +inet /.test(line)) return 'address';
    return line.startsWith('Deleted ') && line.includes(` proto ${ROUTE_PROTOCOL} `) ? 'route-lost' : undefined;
  },
};

/** Of iptables' nf_tables kind; the other tells nobody. It gives up when very much happens at once. */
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
