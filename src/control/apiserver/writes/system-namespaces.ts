/**
 * The cluster's system namespaces are created on the first write to them: a new cluster serves requests before its
 * controllers have created anything, and its first join token is a Secret in `kube-system`.
 */
import type { KubeObject } from '../../../api/object.js';
import { NAMESPACES } from '../../../api/resource.js';
import { SYSTEM_NAMESPACES } from '../../../api/system-namespaces.js';
import { applyDefaults } from '../../../api/defaults/defaults.js';
import { prepareForCreate } from '../../../api/strategy/strategy.js';
import { uuid } from '../../../base/random.js';
import { keyOf, type WriteContext } from './context.js';

const NAMES: ReadonlySet<string> = new Set(SYSTEM_NAMESPACES);

/** Creates the namespace of a new object if it is a system namespace and does not exist yet. */
export function ensureSystemNamespace({ request, info, transaction, deps }: WriteContext): void {
  const name = request.namespace;
  if (!info.namespaced || !NAMES.has(name)) return;
  const kind = deps.registry.find(NAMESPACES.group, NAMESPACES.version, NAMESPACES.resource);
  if (kind === undefined || transaction.get(keyOf(kind, '', name))) return;
  const namespace: KubeObject = { apiVersion: 'v1', kind: 'Namespace', metadata: { name } };
  applyDefaults(kind, namespace);
  prepareForCreate(kind, namespace, { nowMs: transaction.nowMs, uid: uuid(deps.random), nameSuffix: '' });
  transaction.put(keyOf(kind, '', name), namespace);
}
