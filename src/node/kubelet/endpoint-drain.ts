/**
 * A pod behind a Service is asked to stop only once requests go elsewhere: until every node's proxies know that it is
 * terminating, new connections still arrive, and a program that has stopped listening refuses them. Kubernetes leaves
 * that to `preStop` hooks that sleep.
 */
import type { Clock } from '../../base/clock.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Informer } from '../../client/informer.js';

/** All EndpointSlices, as the node's proxy knows them. */
export type Slices = Pick<Informer<EndpointSlice>, 'addHandler' | 'list'>;

/** The time from this node seeing the change until every node's proxies have it in their rules. */
const SETTLE_MS = 300;
/** The longest wait: the change may never be reported, for example where no controller runs. */
const MAX_WAIT_MS = 2_000;
const HEADLESS = 'service.kubernetes.io/headless';

export class EndpointDrain {
  private readonly waiting = new Set<() => void>();

  constructor(
    private readonly clock: Clock,
    private readonly slices: Slices,
  ) {
    const look = () => this.waiting.forEach((check) => check());
    slices.addHandler({ onUpsert: look, onDelete: look });
  }

  /**
   * Resolves when requests go elsewhere; at once for pods without any, and after a quarter of their grace at the
   * latest.
   */
  async of(pod: Pod, graceSeconds: number): Promise<void> {
    if (this.stateOf(pod) === 'none') return;
    const lateMs = Math.min(MAX_WAIT_MS, graceSeconds * 250);
    const drained = new AbortController();
    const check = () => (this.stateOf(pod) === 'asked' ? undefined : drained.abort());
    this.waiting.add(check);
    check();
    await this.clock.sleep(lateMs, drained.signal).catch(() => undefined);
    this.waiting.delete(check);
    if (drained.signal.aborted) await this.clock.sleep(Math.min(SETTLE_MS, lateMs));
  }

  /** Whether a Service sends requests to it, or did until a moment ago. */
  private stateOf({ metadata: { uid, namespace } }: Pod): 'asked' | 'leaving' | 'none' {
    let found: 'leaving' | 'none' = 'none';
    for (const { metadata, endpoints } of this.slices.list(namespace)) {
      if (metadata.labels?.[HEADLESS] !== undefined) continue;
      const conditions = endpoints?.find(({ targetRef }) => targetRef?.uid === uid)?.conditions;
      if (!conditions) continue;
      if (conditions.ready !== false && conditions.terminating !== true) return 'asked';
      if (conditions.serving === true) found = 'leaving';
    }
    return found;
  }
}
