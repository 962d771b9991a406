/**
 * Which pods name a ResourceClaim or a template, and which claims have a device. Only objects that do take any memory.
 */
import { claimNamesOf, deviceIdOf, resultsOf, selectsNode } from '../../../api/devices/claims.js';
import { keyOf, splitKey, type KubeObject, type Stored } from '../../../api/object.js';
import { NODES, PODS, RESOURCECLAIMS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { ResourceClaim } from '../../../api/types/resource-v1.js';
import type { Informer } from '../../../client/informer.js';
import type { InformerSet } from '../informer-set.js';

/** No container of it runs, or ever will. */
export const isDone = ({ metadata, spec, status }: Pod): boolean =>
  status?.phase === 'Succeeded' ||
  status?.phase === 'Failed' ||
  (metadata.deletionTimestamp !== undefined && !spec?.nodeName);

/** An index beside a shared informer. Handlers that are added later see it up to date. */
export function indexOf<T extends KubeObject>(informer: Informer<T>, valuesOf: (object: T) => readonly string[]) {
  const keysByValue = new Map<string, Set<string>>();
  const change = (object: T, isThere: boolean) => {
    for (const value of valuesOf(object)) {
      const keys = keysByValue.get(value) ?? new Set<string>();
      if (isThere) keys.add(keyOf(object));
      else keys.delete(keyOf(object));
      if (keys.size > 0) keysByValue.set(value, keys);
      else keysByValue.delete(value);
    }
  };
  informer.addHandler({
    onUpsert: (object, previous) => {
      if (previous) change(previous, false);
      change(object, true);
    },
    onDelete: (object) => change(object, false),
  });
  return (value: string): Stored<T>[] =>
    Array.from(keysByValue.get(value) ?? [], splitKey)
      .flatMap(({ namespace, name }) => informer.get(namespace, name) ?? [])
      .filter((object) => valuesOf(object).includes(value));
}

export const claimKeysOf = (pod: Pod): string[] =>
  claimNamesOf(pod).flatMap(({ name }) => (name ? `${pod.metadata.namespace}/${name}` : []));

const templateKeysOf = ({ metadata, spec }: Pod) =>
  (spec?.resourceClaims ?? []).flatMap(({ resourceClaimTemplateName: name }) =>
    name ? `${metadata.namespace}/${name}` : [],
  );

export function claimUsers(informers: InformerSet) {
  const pods = informers.of(PODS);
  const nodes = informers.of(NODES);
  return {
    of: indexOf(pods, claimKeysOf),
    ofTemplate: indexOf(pods, templateKeysOf),
    claimsOfDevice: indexOf(informers.of(RESOURCECLAIMS), (claim) => resultsOf(claim).map(deviceIdOf)),
    /** Whether the claim's devices can be used from the node of the pod. */
    reaches({ spec }: Pod, { status }: ResourceClaim): boolean {
      const name = spec?.nodeName ?? '';
      const node = { name, labels: nodes.get('', name)?.metadata.labels ?? {} };
      return status?.allocation !== undefined && selectsNode(status.allocation.nodeSelector, node);
    },
  };
}

export type ClaimUsers = ReturnType<typeof claimUsers>;
