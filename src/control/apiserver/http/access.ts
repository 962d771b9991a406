/** What a request is judged by, and the refusal of those that are not allowed. */
import { ApiError, forbidden } from '../../../api/errors.js';
import type { UserInfo } from '../../../security/authn/user.js';
import {
  refusalText,
  type AuthorizationAttributes,
  type AuthorizationDecision,
  type Authorizer,
  type SelectorRequirement,
} from '../../../security/authz/authorizer.js';
import { authorizationVerb, type ApiVerb, type ResourcePath } from './request-info.js';

export interface Target {
  readonly path: ResourcePath;
  readonly verb: ApiVerb;
}

const SELECTING: readonly string[] = ['list', 'watch', 'deletecollection'];

/** The parts of a field selector; undefined when it is none. Its values are judged where the objects are read. */
export function requirementsOf(selector: string): SelectorRequirement[] | undefined {
  const parts = selector.split(',').filter((part) => part !== '');
  const requirements: SelectorRequirement[] = [];
  for (const part of parts) {
    const [, key, operator, value] = /^([^=!]+)(==|=|!=)([^=]*)$/.exec(part) ?? [];
    if (key === undefined || value === undefined) return undefined;
    requirements.push({ key, operator: operator === '!=' ? 'NotIn' : 'In', values: [value] });
  }
  return requirements;
}

/** The name that a list or watch is limited to by its field selector: who may see one object may watch it. */
export function selectedName(requirements: readonly SelectorRequirement[]): string {
  const named = requirements.find(({ key, operator }) => key === 'metadata.name' && operator === 'In');
  const name = named?.values[0] ?? '';
  return /^\.{1,2}$|[/%]/.test(name) ? '' : name;
}

/** `fieldSelector` can narrow what is authorized, so it must be given only where the handler applies it. */
export function attributesOf(
  user: UserInfo,
  target: Target | undefined,
  {
    pathname,
    method,
    fieldSelector,
  }: { readonly pathname: string; readonly method: string; readonly fieldSelector?: string | null },
): AuthorizationAttributes {
  if (!target) {
    const nowhere = { group: '', version: '', resource: '', subresource: '', namespace: '', name: '' };
    return { user, verb: method.toLowerCase(), ...nowhere, path: pathname };
  }
  const { path, verb } = target;
  const selector = SELECTING.includes(verb) ? fieldSelector : null;
  const requirements = selector ? requirementsOf(selector) : undefined;
  return {
    user,
    verb: authorizationVerb(verb, method),
    group: path.group,
    version: path.version,
    resource: path.resource,
    subresource: path.subresource,
    namespace: path.namespace || (path.resource === 'namespaces' && path.group === '' ? path.name : ''),
    name: path.name || (requirements ? selectedName(requirements) : ''),
    ...(requirements ? { fieldSelector: requirements } : {}),
  };
}

/** The 403 of a request that is not allowed. */
export function refusal(attributes: AuthorizationAttributes, reason: string): ApiError {
  const text = refusalText(attributes, reason);
  if (attributes.path !== undefined) return new ApiError(403, 'Forbidden', `forbidden: ${text}`, {});
  return forbidden(attributes, attributes.name, text);
}

/** Returns the audit annotations for a decision, with upstream's names. */
export const decisionAnnotations = ({ decision, reason }: AuthorizationDecision): Record<string, string> => ({
  'authorization.k8s.io/decision': decision === 'allow' ? 'allow' : 'forbid',
  'authorization.k8s.io/reason': reason,
});

const POD_STREAMS = new Set(['exec', 'attach', 'portforward']);

/**
 * The decision, and what it was about. A WebSocket into a pod is opened with GET, but does what a POST does: it needs
 * `create` too, so that read-only roles with wildcards run no commands.
 */
export function decide(
  authorizer: Authorizer,
  attributes: AuthorizationAttributes,
): { attributes: AuthorizationAttributes; decision: AuthorizationDecision } {
  const decision = authorizer.authorize(attributes);
  const { verb, group, resource, subresource } = attributes;
  const isStream = POD_STREAMS.has(subresource) && verb === 'get' && resource === 'pods' && group === '';
  if (!isStream || decision.decision !== 'allow') return { attributes, decision };
  const creating = decide(authorizer, { ...attributes, verb: 'create' });
  return creating.decision.decision === 'allow' ? { attributes, decision } : creating;
}

/** Throws a 403 unless the request is allowed. */
export function requireAllowed(authorizer: Authorizer, attributes: AuthorizationAttributes): void {
  const { decision, reason } = authorizer.authorize(attributes);
  if (decision !== 'allow') throw refusal(attributes, reason);
}
