/**
 * Refuses growth while the store is at its quota (ADR 71). Deletions always pass, and merges do not come this way.
 *
 * What keeps workloads running may use a reserve. It is counted from the size at which this peer found the store full,
 * and again after each change of voters, so a store that began or was merged far above its quota has it too.
 * One namespace gets only a part of it. Pods are judged by the growth of pods alone, so that nothing else can keep them
 * from being replaced.
 *
 * All namespaces but the largest may also use half of the reserve for any object, so that one namespace that fills the
 * store does not stop the others.
 */
import { forbidden } from '../api/errors.js';
import { controllerOf, type KubeObject } from '../api/object.js';
import { bytesText } from '../base/bytes-text.js';
import type { ObjectKey, WriteExecutor, WriteTransaction } from '../store/object-store.js';
import type { Replica } from '../store/replication/replica.js';
import type { Tally } from '../store/store-usage.js';
import { weightOf } from '../store/weight.js';

const NODES_GROUP = 'system:nodes';
/** As shares of the quota. */
const RESERVE = { total: 1 / 4, namespace: 1 / 16 };
/** The share of the reserve that is open to any write outside the largest namespace. */
const OPEN_SHARE = 1 / 2;
/** Enough to scale, to cordon or to change an image, with the entry for a new field manager. */
const SMALL_GROWTH_BYTES = 1024;
/** Leases and statuses need no reserve while their object is no larger than this. */
const SMALL_OBJECT_BYTES = 16 * 1024;

/** The fields of a request that the guard reads. Requests that do not come through the API have no verb. */
interface Request {
  readonly verb?: string;
  readonly subresource?: string;
  readonly user?: { readonly groups: readonly string[] };
  /** Set on writes of the cluster's own components. */
  readonly unowned?: boolean;
}

const isUnlimited = ({ verb, subresource }: Request) =>
  verb === undefined || verb.startsWith('delete') || subresource === 'eviction';

/** A write passes while less than this share of the reserve is used. */
function allowance(request: Request, key: ObjectKey, before: KubeObject | undefined, after: KubeObject): number {
  const kind = `${key.group}/${key.resource}`;
  if (kind === '/events' || kind === 'events.k8s.io/events') return 1 / 2;
  const isReport = kind === 'coordination.k8s.io/leases' || request.subresource === 'status';
  const bytes = weightOf(after);
  if (before) {
    const growth = bytes - weightOf(before);
    const isEnding = after.metadata.deletionTimestamp !== undefined;
    // Other updates add to the record even if the object does not grow, because a merge needs its earlier states.
    if (request.unowned || (growth <= 0 && (isReport || isEnding)) || request.subresource === 'scale') return Infinity;
    if (isReport && bytes <= SMALL_OBJECT_BYTES) return Infinity;
    if (growth <= SMALL_GROWTH_BYTES) return 1;
  }
  if (isReport || request.unowned || request.user?.groups.includes(NODES_GROUP)) return 1;
  // Operators replace pods too, and administrators need join tokens and backups to get out of this.
  if (kind === '/pods') return controllerOf(after) ? 1 : 0;
  const isAdministration = key.namespace === 'kube-system' || `.${key.group}`.endsWith('.skein.dev');
  return isAdministration && bytes <= SMALL_OBJECT_BYTES ? 1 : 0;
}

const copyOf = ({ bytes, byNamespace }: Tally): Tally => ({ bytes, byNamespace: new Map(byNamespace) });

const largestOf = ({ byNamespace }: Tally) => [...byNamespace].reduce((a, b) => (b[1] > a[1] ? b : a), ['', 0])[0];

/**
 * How much of the reserve the growth since `start` has used, for a write in that namespace. Writes that always pass can
 * take a namespace beyond its part, and that excess does not count against the others.
 */
function reserveUsed(now: Tally, start: Tally, namespace: string, quotaBytes: number): number {
  const growthOf = (name: string) => (now.byNamespace.get(name) ?? 0) - (start.byNamespace.get(name) ?? 0);
  let all = now.bytes - start.bytes;
  for (const name of now.byNamespace.keys()) all -= Math.max(0, growthOf(name) - RESERVE.namespace * quotaBytes);
  return Math.max(0, growthOf(namespace) / RESERVE.namespace, all / RESERVE.total) / quotaBytes;
}

export function quotaExecutor(
  executor: WriteExecutor,
  quota: { readonly bytes: number; readonly usedBytes: number },
  store: () => Pick<Replica, 'usage' | 'view'>,
): WriteExecutor {
  let full: { readonly group: string; readonly all: Tally; readonly pods: Tally; readonly largest: string } | undefined;
  return (transaction, submitted) => {
    if (quota.usedBytes < quota.bytes) {
      full = undefined;
      return executor(transaction, submitted);
    }
    const request = submitted as Request;
    if (isUnlimited(request)) return executor(transaction, submitted);
    const { usage, view } = store();
    const group = [view?.epoch.n, view?.voters].join();
    if (full?.group !== group)
      full = { group, all: copyOf(usage), pods: copyOf(usage.pods), largest: largestOf(usage) };
    const start = full;
    const guarded: WriteTransaction = {
      nowMs: transaction.nowMs,
      get: (key) => transaction.get(key),
      list: (group, resource, namespace) => transaction.list(group, resource, namespace),
      delete: (key) => transaction.delete(key),
      put(key, object) {
        const isPod = key.group === '' && key.resource === 'pods';
        const used = reserveUsed(
          isPod ? usage.pods : usage,
          isPod ? start.pods : start.all,
          key.namespace,
          quota.bytes,
        );
        const isOpen = key.namespace !== start.largest && used < OPEN_SHARE;
        if (isOpen || used < allowance(request, key, transaction.get(key), object)) return transaction.put(key, object);
        const remedy = 'delete objects, or raise the quota; `skein status` shows what takes the most';
        throw forbidden(key, key.name, `the store quota of ${bytesText(quota.bytes)} is used up: ${remedy}`);
      },
    };
    return executor(guarded, submitted);
  };
}
