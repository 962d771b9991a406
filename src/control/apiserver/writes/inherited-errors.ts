/**
 * Ratcheting for what controllers derive from a stored object. A Deployment that was once accepted keeps
 * getting pods, and a Service its endpoints, even if their template or ports break a rule that was added since.
 */
import type { FieldError } from '../../../api/errors.js';
import { controllerOf, type KubeObject } from '../../../api/object.js';
import { validateCreate } from '../../../api/validation/validate.js';
import type { WriteContext } from './context.js';
import { SYSTEM_USER } from './system-user.js';

/** Group and resource by kind. */
const SOURCES: ReadonlyMap<string, readonly [string, string]> = new Map([
  ['CronJob', ['batch', 'cronjobs']],
  ['DaemonSet', ['apps', 'daemonsets']],
  ['Deployment', ['apps', 'deployments']],
  ['Endpoints', ['', 'endpoints']],
  ['Job', ['batch', 'jobs']],
  ['ReplicaSet', ['apps', 'replicasets']],
  ['ReplicationController', ['', 'replicationcontrollers']],
  ['Service', ['', 'services']],
  ['StatefulSet', ['apps', 'statefulsets']],
]);

/** The same for a field of a template and of what is made from it. */
const keyOf = ({ field, message }: FieldError) =>
  `${field.slice(field.lastIndexOf('.') + 1).replace(/\[\d+\]/g, '')}\n${message}`;

export function withoutInherited(context: WriteContext, object: KubeObject, errors: FieldError[]): FieldError[] {
  const { request, info, transaction, deps } = context;
  if (errors.length === 0 || request.user.name !== SYSTEM_USER.name) return errors;
  const owner = info.kind === 'Endpoints' ? { kind: 'Service', name: object.metadata.name } : controllerOf(object);
  const [group = '', resource = ''] = SOURCES.get(owner?.kind ?? '') ?? [];
  const sourceInfo = deps.registry.find(group, 'v1', resource);
  const source =
    sourceInfo && transaction.get({ group, resource, namespace: request.namespace, name: owner?.name ?? '' });
  if (!sourceInfo || !source) return errors;
  const inherited = new Set(validateCreate(sourceInfo, source).map(keyOf));
  return errors.filter((error) => !inherited.has(keyOf(error)));
}
