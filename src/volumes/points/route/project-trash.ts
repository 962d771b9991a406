/** The entries of the nodes' trash that belong to one namespace, and not to an earlier one of its name. */
import { concurrently } from '../../../base/concurrently.js';
import { UNDELETED } from '../../../api/backups/deleted-namespace.js';
import { ApiError } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';
import { isTrashRecord, type TrashRecord } from '../../../api/storage/trash.js';
import { withTimeout } from '../../../base/timeout.js';
import { isRecord } from '../../../base/is-record.js';
import { NodeCallError } from '../../../client/node-calls/calls.js';
import type { Scope } from './claims.js';

const NODES_AT_ONCE = 32;
const LIST_MS = 15_000;

/** Only a uid proves it: that of the namespace, or that of a claim which is in it now. Pure. */
export function belongsTo({ claim }: TrashRecord, namespace: Stored, claimUids: readonly string[]): boolean {
  const { name, uid, annotations } = namespace.metadata;
  if (claim?.namespace !== name) return false;
  if (claim.uid !== undefined && claimUids.includes(claim.uid)) return true;
  return claim.namespaceUid !== undefined && [uid, annotations?.[UNDELETED]].includes(claim.namespaceUid);
}

async function readerOf({ client, calls, clock, namespace }: Scope) {
  const home = await client.get(NAMESPACES, '', namespace);
  const uids = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items.map(({ metadata }) => metadata.uid);
  return async (node: string) => {
    const answer = await withTimeout(clock, LIST_MS, (signal) => calls.call(node, 'trash.list', {}, { signal }));
    const items: unknown[] = isRecord(answer) && Array.isArray(answer['items']) ? answer['items'] : [];
    return items.filter(isTrashRecord).filter((entry) => belongsTo(entry, home, uids));
  };
}

/** `silent` lists the nodes that could not be asked. */
export async function listTrash(scope: Scope) {
  const entriesOn = await readerOf(scope);
  const waiting = (await scope.client.list(NODES)).items.filter(({ metadata }) => !isUpstreamKubelet(metadata.labels));
  const items: object[] = [];
  const silent: string[] = [];
  await concurrently(waiting, NODES_AT_ONCE, async (node) => {
    const { name } = node.metadata;
    try {
      if (isReady(node)) items.push(...(await entriesOn(name)).map((entry) => ({ ...entry, node: name })));
      else silent.push(name);
    } catch (error) {
      if (!(error instanceof NodeCallError && error.code === 'ERR_UNSUPPORTED')) silent.push(name);
    }
  });
  return { items, silent };
}

/** The node checks that the claim waits for this entry. */
export async function restoreEntry(scope: Scope, { node, id, claim }: { node: string; id: string; claim: string }) {
  const { calls, client, namespace } = scope;
  const isNode = (await client.list(NODES)).items.some(({ metadata }) => metadata.name === node);
  if (!isNode || !(await (await readerOf(scope))(node)).some((entry) => entry.id === id))
    throw new ApiError(404, 'NotFound', `the trash of node ${node} has no entry ${id} of the namespace ${namespace}`);
  return calls.call(node, 'trash.restore', { id, namespace, claim });
}
