/** The kernel of a node with one pod that may sleep. */
import type { HolderListener, Packet } from '../../src/features/sleep/holder.js';
import type { Kernel } from '../../src/features/sleep/kernel.js';
import type { PodRules, WantedRules } from '../../src/features/sleep/rules.js';
import type { Sockets } from '../../src/features/sleep/sockets.js';

export class FakeSleepKernel implements Kernel {
  readonly probeSource = undefined;
  /** The ports of the packets that have reached the pod. */
  readonly delivered: (string | undefined)[] = [];
  sockets: Sockets = { listening: new Set(['80/TCP']), hasClients: false };
  rules: PodRules | undefined;
  listener: HolderListener | undefined;
  /** Runs after the counters were read and before the rules change. It may throw. */
  beforeChange: (wanted: PodRules | undefined) => void = () => undefined;
  private count = 0;

  send(port = '80/TCP'): void {
    const [id, queue] = [++this.count, this.rules?.queue];
    if (queue === undefined) this.delivered.push(port);
    else this.listener?.onPacket({ queue, id, port, source: '192.0.2.7' });
  }

  async apply({ pods: [wanted], untouched }: WantedRules): Promise<ReadonlyMap<string, number>> {
    const counts = new Map(this.rules ? [[this.rules.uid, this.count]] : []);
    await Promise.resolve();
    this.beforeChange(wanted);
    if (!this.rules || !untouched.has(this.rules.uid)) this.rules = wanted;
    return counts;
  }

  bind(_queue: number, listener: HolderListener): Promise<void> {
    this.listener = listener;
    return Promise.resolve();
  }

  release(packets: readonly Packet[]): void {
    this.delivered.push(...packets.map(({ port }) => port));
  }

  socketsOf(): Promise<Sockets> {
    return Promise.resolve(this.sockets);
  }

  close(): Promise<void> {
    this.listener = undefined;
    return Promise.resolve();
  }
}
