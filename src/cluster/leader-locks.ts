/**
 * Recognises the ConfigMaps and Endpoints in which other programs elect a leader. They rely on compare-and-set across
 * the whole cluster, as Kubernetes gives it, so these objects get the `majority` policy. Pure.
 */
import type { KubeObject } from '../api/object.js';

/** client-go's resource locks, and the libraries in other languages that interoperate with them. */
const CLIENT_GO_LEADER = 'control-plane.alpha.kubernetes.io/leader';

/** The annotations that Patroni keeps beside its leader lock, by the last part of the object's name. */
const PATRONI_STATE: ReadonlyMap<string, readonly string[]> = new Map([
  ['leader', ['leader', 'optime']],
  ['config', ['initialize', 'config', 'history']],
  ['sync', ['leader', 'sync_standby', 'quorum']],
  ['failover', ['leader', 'member', 'scheduled_at']],
]);

/** Patroni's default for the label that holds the name of its cluster. */
const PATRONI_SCOPE = 'cluster-name';

export function isLeaderLock(name: string, object: KubeObject): boolean {
  const annotations = object.metadata.annotations ?? {};
  if (Object.hasOwn(annotations, CLIENT_GO_LEADER)) return true;
  // Patroni's leader lock. These stay when the leader releases it, and in Endpoints its name has no suffix.
  if (Object.hasOwn(annotations, 'acquireTime') && Object.hasOwn(annotations, 'renewTime')) return true;
  return isPatroniState(name, object) || isLeaderForLife(name, object);
}

/** Named `<scope>-config` and so on, with the scope in a label whose key is configurable. */
function isPatroniState(name: string, object: KubeObject): boolean {
  const annotations = object.metadata.annotations ?? {};
  const labels = object.metadata.labels ?? {};
  const keys = PATRONI_STATE.get(name.slice(name.lastIndexOf('-') + 1));
  if (!keys) return false;
  const isScope = (value: string | undefined) => value !== undefined && name.startsWith(`${value}-`);
  if (keys.some((key) => Object.hasOwn(annotations, key))) return Object.values(labels).some(isScope);
  // Patroni clears the state by removing the annotations.
  return isScope(labels[PATRONI_SCOPE]) && isEmpty(object);
}

/** The Operator SDK's lock: whoever creates this empty ConfigMap leads until its pod, the owner, is deleted. */
const isLeaderForLife = (name: string, object: KubeObject): boolean =>
  name.endsWith('-lock') &&
  isEmpty(object) &&
  (object.metadata.ownerReferences ?? []).some(({ kind }) => kind === 'Pod');

function isEmpty(object: KubeObject): boolean {
  const { data, binaryData, subsets } = object as { data?: object; binaryData?: object; subsets?: object };
  return [data, binaryData, subsets].every((part) => Object.keys(part ?? {}).length === 0);
}
