/** `GET /skein/v1/problems`: the problems of those objects that the caller may list. */
import type { Problem, ProblemList } from '../api/problems/problem.js';
import {
  CRONJOBS,
  DEPLOYMENTS,
  EVENTS,
  INGRESSES,
  JOBS,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  SECRETS,
  SERVICES,
  type ResourceRef,
} from '../api/resource.js';
import { ADMIN_ROOT } from '../control/apiserver/http/admin-routes.js';
import type { RouteCall } from '../control/apiserver/http/routes.js';
import { MAJORITY_LOST } from '../api/problems/machines.js';

const MAX_LISTED = 500;

const RESOURCES = new Map<string, ResourceRef>([
  ['CronJob', CRONJOBS],
  ['Deployment', DEPLOYMENTS],
  ['Ingress', INGRESSES],
  ['Job', JOBS],
  ['PersistentVolumeClaim', PERSISTENTVOLUMECLAIMS],
  ['Secret', SECRETS],
  ['Service', SERVICES],
]);

export function answerProblems(
  all: readonly Problem[],
  { url, isAllowed }: Pick<RouteCall, 'url' | 'isAllowed'>,
): ProblemList {
  const decisions = new Map<string, boolean>();
  const mayList = ({ group, version, resource }: ResourceRef, namespace: string) => {
    const key = `${resource}/${namespace}`;
    const path = { group, version, resource, namespace, name: '', subresource: '', rest: '' };
    if (!decisions.has(key)) decisions.set(key, isAllowed({ verb: 'list', path }));
    return decisions.get(key);
  };
  const seesCluster = isAllowed(`${ADMIN_ROOT}status`);
  const only = url.searchParams.get('namespace');
  const visible = all.filter(({ about: { kind, namespace }, group, pods, isNotice }) => {
    if (group === 'events') return mayList(EVENTS, 'default');
    if (!namespace) return seesCluster || (kind === 'Node' && mayList(NODES, ''));
    if (only && namespace !== only) return false;
    // What counts is the object that the rule read. Other kinds occur only in Events.
    return mayList(pods ? PODS : isNotice ? EVENTS : (RESOURCES.get(kind) ?? EVENTS), namespace);
  });
  const items = visible.slice(0, MAX_LISTED).map((one) => ({
    ...one,
    // The message may be that of an Event.
    message: !one.about.namespace || mayList(EVENTS, one.about.namespace) ? one.message : undefined,
    dependsOn: undefined,
  }));
  const lacksMajority = all.some(({ rule }) => rule === MAJORITY_LOST);
  return { items, omitted: visible.length - items.length, ...(lacksMajority && { lacksMajority }) };
}
