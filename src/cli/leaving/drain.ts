/** Stops the pods of a running machine in order, before its removal would cut them off. */
import { ApiError, isConflict, isNotFound } from '../../api/errors.js';
import { controllerOf, keyOf, type Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { NODES, PODS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { CliContext } from '../context.js';
import { waitFor } from './waiting.js';

/** A disruption budget can delay a pod for this long, but it cannot keep one on a machine that leaves. */
const BUDGET_PATIENCE_MS = 2 * 60_000;

export const podsOn = async (client: Client, node: string): Promise<readonly Stored<Pod>[]> =>
  (await client.list(PODS, { fieldSelector: `spec.nodeName=${node}` })).items;

export const hasEnded = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';

/** Whether the pod exists only for the sake of its node. */
export const belongsToNode = (pod: Pod): boolean => ['DaemonSet', 'Node'].includes(controllerOf(pod)?.kind ?? '');

export function unlessGone(error: unknown): void {
  if (!isNotFound(error) && !isConflict(error)) throw error;
}

/** The node must be cordoned. Pods that come later have bypassed the cordon, and so would their successors. */
export async function drain(client: Client, node: string, timeoutMs: number, context: CliContext): Promise<void> {
  const { clock } = context;
  const leaves = (pod: Pod) => !belongsToNode(pod) && !hasEnded(pod);
  const uids = new Set((await podsOn(client, node)).filter(leaves).map(({ metadata }) => metadata.uid));
  const patientUntilMs = clock.monotonicMs() + Math.min(BUDGET_PATIENCE_MS, timeoutMs / 2);

  /** Resolves with false if the eviction is refused for now. */
  async function stop({ metadata: { namespace, name, uid } }: Stored<Pod>): Promise<boolean> {
    const deleteOptions = { preconditions: { uid } };
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { namespace, name }, deleteOptions };
    try {
      if (clock.monotonicMs() >= patientUntilMs) await client.delete(PODS, namespace, name, deleteOptions);
      else await client.createSubresource(PODS, namespace, name, 'eviction', eviction);
      return true;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return isNotFound(error) || isConflict(error);
    }
  }

  const left = await waitFor(context, timeoutMs, async () => {
    // A machine that has failed meanwhile stops no pod.
    if (!isReady((await client.list(NODES)).items.find(({ metadata }) => metadata.name === node))) return [];
    const waits: string[] = [];
    for (const pod of await podsOn(client, node)) {
      if (!uids.has(pod.metadata.uid) || !leaves(pod)) continue;
      const isStopping = pod.metadata.deletionTimestamp !== undefined || (await stop(pod));
      waits.push(isStopping ? `pod ${keyOf(pod)} to stop` : `permission to evict pod ${keyOf(pod)}`);
    }
    return waits;
  });
  if (left !== undefined) context.stderr.write(`Warning: the removal does not wait any longer for ${left}\n`);
}
