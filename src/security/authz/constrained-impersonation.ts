/**
 * Constrained impersonation (KEP-5284): acting as another identity for some requests only. It takes two permissions of
 * one mode: `impersonate:MODE` on the identity, and `impersonate-on:MODE:VERB` on the request's target.
 */
import { MASTERS_GROUP, type AuthorizationAttributes, type Authorizer, type Subject } from './authorizer.js';

export type ImpersonationMode = 'associated-node' | 'arbitrary-node' | 'serviceaccount' | 'user-info';

type Identity = Pick<AuthorizationAttributes, 'resource' | 'name'> &
  Partial<Pick<AuthorizationAttributes, 'namespace' | 'subresource'>>;

const NODE_PREFIX = 'system:node:';
const ACCOUNT_PREFIX = 'system:serviceaccount:';
const NODE_NAME = 'authentication.kubernetes.io/node-name';

/** The modes that can give this identity, with what each needs a permission on. */
function modesFor(requester: Subject, { name, uid, groups, extra = {} }: Subject): [ImpersonationMode, Identity[]][] {
  const extras = Object.entries(extra).flatMap(([subresource, values]) =>
    values.map((value) => ({ resource: 'userextras', subresource, name: value })),
  );
  const isNameOnly = !uid && groups.length === 0 && Object.keys(extra).length === 0;
  if (name.startsWith(NODE_PREFIX)) {
    const node = name.slice(NODE_PREFIX.length);
    if (!isNameOnly || node === '') return [];
    const arbitrary: [ImpersonationMode, Identity[]] = ['arbitrary-node', [{ resource: 'nodes', name: node }]];
    const isOwn = requester.name.startsWith(ACCOUNT_PREFIX) && requester.extra?.[NODE_NAME]?.join() === node;
    return isOwn ? [['associated-node', [{ resource: 'nodes', name: '*' }]], arbitrary] : [arbitrary];
  }
  if (name.startsWith(ACCOUNT_PREFIX)) {
    const [namespace, account, ...rest] = name.slice(ACCOUNT_PREFIX.length).split(':');
    if (!isNameOnly || !namespace || !account || rest.length > 0) return [];
    return [['serviceaccount', [{ resource: 'serviceaccounts', namespace, name: account }]]];
  }
  // No constraint would hold for them.
  if (groups.includes(MASTERS_GROUP)) return [];
  const parts = [
    { resource: 'users', name },
    ...(uid ? [{ resource: 'uids', name: uid }] : []),
    ...groups.map((group) => ({ resource: 'groups', name: group })),
    ...extras,
  ];
  return [['user-info', parts]];
}

/** The mode in which the user of `request` may make it as `wanted`; undefined when there is none. */
export function impersonationMode(
  authorizer: Authorizer,
  request: AuthorizationAttributes,
  wanted: Subject,
): ImpersonationMode | undefined {
  const allows = (attributes: AuthorizationAttributes) => authorizer.authorize(attributes).decision === 'allow';
  const common = { user: request.user, group: 'authentication.k8s.io', version: 'v1', namespace: '', subresource: '' };
  const found = modesFor(request.user, wanted).find(
    ([mode, parts]) =>
      allows({ ...request, verb: `impersonate-on:${mode}:${request.verb}` }) &&
      parts.every((part) => allows({ ...common, verb: `impersonate:${mode}`, ...part })),
  );
  return found?.[0];
}
