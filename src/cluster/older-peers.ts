/**
 * Holds back 64-bit integers during an upgrade. Builds that do not announce `exactIntegers` round them when they read
 * the log, and would serve, merge and store other values than their peers. While such a peer is a member, writes behave
 * as they do in those builds.
 */
import { hasCapability } from '../api/capabilities.js';
import { parseJson, stringifyJson } from '../base/json.js';
import { badRequest } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import type { KindRegistry } from '../api/schema/registry.js';
import type { MembershipView } from '../p2p/membership-view.js';
import type { WriteExecutor, WriteTransaction } from '../store/object-store.js';

/** The only long integer in these groups is a time in nanoseconds, which CSI sidecars cannot write in another way. */
const SNAPSHOT_GROUPS = new Set(['snapshot.storage.k8s.io', 'groupsnapshot.storage.k8s.io']);

const hasLongInteger = (object: KubeObject | undefined) => JSON.stringify(object) !== stringifyJson(object);

/** Rounds long integers in built-in kinds, and refuses them in custom resources, where they may be identifiers. */
function withoutLongIntegers(transaction: WriteTransaction, isBuiltIn: (group: string) => boolean): WriteTransaction {
  return {
    nowMs: transaction.nowMs,
    get: (key) => transaction.get(key),
    list: (group, resource, namespace) => transaction.list(group, resource, namespace),
    delete: (key) => transaction.delete(key),
    put(key, object) {
      // An object that has one already stays writable.
      if (!hasLongInteger(object) || hasLongInteger(transaction.get(key))) return transaction.put(key, object);
      if (isBuiltIn(key.group) || SNAPSHOT_GROUPS.has(key.group))
        return transaction.put(key, parseJson(JSON.stringify(object)) as KubeObject);
      throw badRequest(
        `integers beyond ±${Number.MAX_SAFE_INTEGER} cannot be kept exactly until all peers are upgraded`,
      );
    },
  };
}

export function olderPeersExecutor(
  executor: WriteExecutor,
  membership: Pick<MembershipView, 'members' | 'onChange'>,
  registry: Pick<KindRegistry, 'isBuiltInGroup'>,
): WriteExecutor {
  let hasOlderPeer: boolean | undefined;
  membership.onChange(() => (hasOlderPeer = undefined));
  return (transaction, request) => {
    // A witness serves no API, and does not read objects.
    hasOlderPeer ??= membership
      .members()
      .some(({ attributes }) => 'apiPort' in attributes && !hasCapability(attributes, 'exactIntegers'));
    if (!hasOlderPeer) return executor(transaction, request);
    return executor(
      withoutLongIntegers(transaction, (group) => registry.isBuiltInGroup(group)),
      request,
    );
  };
}
