/** The kernel of a node with pods that may sleep. Where no pod is named, the first is meant. */
import type { HolderListener, Packet } from '../../src/features/sleep/holder.js';
import type { Kernel } from '../../src/features/sleep/kernel.js';
import type { PodRules, WantedRules } from '../../src/features/sleep/rules.js';
import type { Sockets } from '../../src/features/sleep/sockets.js';

export class FakeSleepKernel implements Kernel {
  readonly probeSource = undefined;
  /** The ports of the packets that have reached a pod. */
  readonly delivered: (string | undefined)[] = [];
  sockets: Sockets = { listening: new Set(['80/TCP']), hasClients: false };
  hasDeafShell = false;
  listener: HolderListener | undefined;
  /** Runs after the counters were read and before the rules change. It may throw. */
  beforeChange: (wanted: PodRules | undefined) => void = () => undefined;
  private all: PodRules[] = [];
  private readonly counts = new Map<string | undefined, number>();
  private lastId = 0;

  get rules(): PodRules | undefined {
    return this.all[0];
  }

  send(port = '80/TCP', uid = this.rules?.uid): void {
    const queue = this.all.find((one) => one.uid === uid)?.queue;
    this.counts.set(uid, (this.counts.get(uid) ?? 0) + 1);
    if (queue === undefined) this.delivered.push(port);
    else this.listener?.onPacket({ queue, id: ++this.lastId, port, source: '192.0.2.7' });
  }

  async apply({ pods, untouched }: WantedRules): Promise<ReadonlyMap<string, number>> {
    const counts = new Map(this.all.map(({ uid }) => [uid, this.counts.get(uid) ?? 0]));
    await Promise.resolve();
    this.beforeChange(pods[0]);
    const kept = this.all.filter(({ uid }) => untouched.has(uid));
    this.all = [...kept, ...pods.filter(({ uid }) => !kept.some((one) => one.uid === uid))];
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

  sourcesOf(): Promise<readonly string[]> {
    return Promise.resolve(['192.0.2.7']);
  }

  swallowsSignals(): Promise<boolean> {
    return Promise.resolve(this.hasDeafShell);
  }

  close(): Promise<void> {
    this.listener = undefined;
    return Promise.resolve();
  }
}
