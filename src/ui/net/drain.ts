/** Drains a node from the page. */
import type { Stored } from '../../api/object.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { NODES, PODS } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import type { PageClock } from '../page-clock.js';
import { ApiFailure, type Api } from './api.js';

interface Deps {
  readonly api: Api;
  readonly clock: PageClock;
  readonly dialogue: { tell(text: string): void };
}

const LOOK_MS = 1_000;
const DRAIN_MS = 10 * 60_000;

/** Undefined once the pod is gone, and otherwise what it waits for. */
async function evict(api: Api, { metadata: { namespace, name, uid } }: Stored<Pod>): Promise<string | undefined> {
  try {
    const { metadata } = await api.json<Stored<Pod>>(pathOf(PODS, namespace, name));
    if (metadata.uid !== uid) return undefined;
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { namespace, name } };
    const body = { ...eviction, deleteOptions: { preconditions: { uid } } };
    if (!metadata.deletionTimestamp)
      await api.json(pathOf(PODS, namespace, name, 'eviction'), { method: 'POST', body });
    return `${name} is stopping`;
  } catch (error) {
    if (!(error instanceof ApiFailure) || ![404, 409, 429].includes(error.code)) throw error;
    return error.code === 404 ? undefined : `${name}: ${error.message}`;
  }
}

/** Resolves when the pods of a cordoned node are gone. Uncordoning it ends the drain. */
export async function drainNode({ api, clock, dialogue }: Deps, node: string, pods: readonly Stored<Pod>[]) {
  const deadlineMs = clock.nowMs() + DRAIN_MS;
  for (let left = pods, said = ''; left.length > 0; await clock.sleep(LOOK_MS)) {
    if (!(await api.json<Node>(pathOf(NODES, '', node))).spec?.unschedulable)
      throw new Error(`the drain has ended, because ${node} takes pods again`);
    const waits = await Promise.all(left.map((pod) => evict(api, pod)));
    left = left.filter((_, at) => waits[at] !== undefined);
    const text = waits.find(Boolean);
    if (text === undefined) return;
    if (clock.nowMs() > deadlineMs) throw new Error(`${node} is not drained: ${text}`);
    const notice = `Draining ${node}, ${left.length} left. ${text}`;
    if (notice !== said) dialogue.tell((said = notice));
  }
}
