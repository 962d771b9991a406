/** Reads the counters of this node's containers, volumes and proxy, and gives their growth by series. */
import type { Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import { workloadOf } from '../../api/problems/owner.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { claimNamesOf } from '../../api/storage/claims.js';
import type { Figure, Figures, SeriesKey } from '../../api/skein/usage.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { RequestCounts } from '../../node/ingress/request-counts.js';
import type { Container, Runtime } from '../../node/runtime/runtime.js';

export interface Sources {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly runtime: Pick<Runtime, 'stats'>;
  pods(): readonly {
    readonly pod: Stored<Pod>;
    readonly containers: readonly Pick<Container, 'id' | 'name' | 'state' | 'startedAtMs'>[];
  }[];
  usedBytes(namespace: string, claim: string): number | undefined;
  requests(): Promise<RequestCounts | undefined>;
}

/** Undefined for Jobs and single pods outside of projects, whose names do not last. */
function serviceOf(pod: Stored<Pod>, container: string): string | undefined {
  if (pod.metadata.labels?.[PROJECT_LABEL] !== undefined) return container;
  const { kind, name } = workloadOf(pod);
  return ['Deployment', 'StatefulSet', 'DaemonSet'].includes(kind) ? name : undefined;
}

export class Meter {
  private counters = new Map<string, number>();
  private sinceMs: number;
  private hasRead = false;

  constructor(private readonly sources: Sources) {
    this.sinceMs = sources.clock.nowMs();
  }

  async read(): Promise<Map<SeriesKey, Figures>> {
    const { sources } = this;
    const [found, counters, nowMs] = [new Map<SeriesKey, Figures>(), new Map<string, number>(), sources.clock.nowMs()];
    function add(key: SeriesKey, figure: Figure, value: number): void {
      found.set(key, { ...found.get(key), [figure]: (found.get(key)?.[figure] ?? 0) + value });
    }
    /** What a counter had before its first reading belongs to an unknown time, unless it is new. */
    const growth = (id: string, value: number, isNew: boolean) => {
      counters.set(id, value);
      return Math.max(0, value - (this.counters.get(id) ?? (isNew ? 0 : value)));
    };
    for (const { pod, containers } of sources.pods()) {
      const { namespace } = pod.metadata;
      for (const { id, name, state, startedAtMs } of containers) {
        const service = state === 'running' ? serviceOf(pod, name) : undefined;
        const use = service && (await sources.runtime.stats(id).catch(() => undefined));
        if (!use) continue;
        add(
          `${namespace}/service/${service}`,
          'cpu',
          growth(id, use.cpuNanoseconds / 1e9, startedAtMs >= this.sinceMs),
        );
        add(`${namespace}/service/${service}`, 'memory', use.memoryBytes);
      }
      for (const claim of claimNamesOf(pod)) {
        const disk = sources.usedBytes(namespace, claim);
        if (disk !== undefined) found.set(`${namespace}/volume/${claim}`, { disk });
      }
    }
    const proxy = await sources.requests().catch(() => null);
    for (const { backend, namespace, service, ...counts } of proxy?.backends ?? [])
      for (const figure of ['requests', 'errors'] as const) {
        const more = growth(`proxy ${proxy?.process} ${backend} ${figure}`, counts[figure], this.hasRead);
        if (more > 0) add(`${namespace}/service/${service}`, figure, more);
      }
    // A proxy that has not answered still has its counts.
    if (proxy === null) for (const [id, value] of this.counters) if (id.startsWith('proxy ')) counters.set(id, value);
    [this.counters, this.sinceMs, this.hasRead] = [counters, nowMs, this.hasRead || proxy !== null];
    return found;
  }
}
