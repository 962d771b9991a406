/**
 * What validating and mutating policies share: which requests they are about, their parameters, and what their
 * expressions see.
 */
import type { AuthorizerCheck, AuthorizerFunction } from '../../../api/cel/library/authorizer.js';
import type { PolicyInput } from '../../../api/cel/policies.js';
import { ApiError, forbidden, type StatusReason } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import type { AdmissionAttributes, AdmissionLookups, Requester } from '../admission.js';
import {
  matchingVersion,
  namespaceMatches,
  objectMatches,
  ruleMatches,
  type MatchedRequest,
  type ResourceVersion,
} from './matching.js';
import type { CompiledBinding, CompiledMatch, CompiledPolicy } from './policy.js';
import { shownUser } from '../component-users.js';

export const GROUP = 'admissionregistration.k8s.io';

type SubresourceVersion = ResourceVersion & { readonly subresource: string };

export interface PolicyDeps {
  /** Other versions under which the same objects are served, and the resource that a kind names. */
  readonly kinds: {
    equivalents(of: ResourceVersion): readonly ResourceVersion[];
    /** The kind that requests about a resource or subresource send; undefined for one that is not served. */
    sent(
      of: SubresourceVersion,
    ): { readonly group: string; readonly version: string; readonly kind: string } | undefined;
    /** The object as the subresource shows it. */
    view(of: SubresourceVersion, object: KubeObject): KubeObject;
    resourceOf(apiVersion: string, kind: string): (ResourceVersion & { readonly namespaced: boolean }) | undefined;
  };
  readonly authorize: (
    user: Requester,
    check: AuthorizerCheck,
  ) => { readonly allowed: boolean; readonly reason: string };
}

export interface Subject extends MatchedRequest {
  /** The objects as represented in the request's own version and subresource. */
  readonly object: KubeObject | undefined;
  readonly oldObject: KubeObject | undefined;
  readonly attributes: AdmissionAttributes;
  readonly lookups: AdmissionLookups;
  readonly deps: PolicyDeps;
}

export function subjectOf(attributes: AdmissionAttributes, lookups: AdmissionLookups, deps: PolicyDeps): Subject {
  const shown = (object: KubeObject | undefined) => object && deps.kinds.view(attributes, object);
  const [object, oldObject] = [shown(attributes.object), shown(attributes.oldObject)];
  return { ...attributes, object, oldObject, attributes, lookups, deps };
}

const CODES: Readonly<Record<string, number>> = { Unauthorized: 401, Forbidden: 403, RequestEntityTooLarge: 413 };

/** `reason` is `Invalid` when it is empty. */
export function denial({ group, resource, name }: AdmissionAttributes, text: string, reason: string): ApiError {
  const base = forbidden({ group, resource }, name, text);
  const given = reason === '' ? 'Invalid' : reason;
  return new ApiError(CODES[given] ?? 422, given as StatusReason, base.message, {
    ...base.details,
    causes: [{ message: text }],
  });
}

/** The version in which the policy sees the request; undefined unless both it and its binding are about it. */
export function matchedVersion(
  subject: Subject,
  policy: CompiledPolicy,
  binding: CompiledBinding,
): ResourceVersion | undefined {
  const as = matches(subject, policy.match, true);
  return as && (binding.match === undefined || matches(subject, binding.match, false)) ? as : undefined;
}

/** The version under which the match resources name the request; undefined when they do not. */
function matches(subject: Subject, match: CompiledMatch | undefined, needsRules: boolean): ResourceVersion | undefined {
  const { group, version, resource } = subject;
  if (match === undefined) return undefined;
  const { object, oldObject, lookups, deps } = subject;
  if (match.excluded.some((rule) => ruleMatches(rule, subject, { group, version, resource }))) return undefined;
  const as =
    match.rules.length === 0 && !needsRules
      ? { group, version, resource }
      : matchingVersion(match.rules, subject, match.exact, () => deps.kinds.equivalents({ group, version, resource }));
  if (as === undefined) return undefined;
  const namespaceOf = (name: string) => lookups.get('', 'namespaces', '', name);
  if (!namespaceMatches(match.selectors.namespaces, subject, object ?? oldObject, namespaceOf)) return undefined;
  return objectMatches(match.selectors.objects, object, oldObject) ? as : undefined;
}

/** The parameter objects to evaluate with (one `undefined` for a policy without), or why there are none. */
export function paramsOf(
  { deps, lookups, namespace }: Subject,
  { paramKind }: CompiledPolicy,
  { paramRef, paramSelector }: CompiledBinding,
): readonly (KubeObject | undefined)[] | string {
  if (paramKind === undefined || paramRef === undefined) return [undefined];
  const { apiVersion = '', kind = '' } = paramKind;
  const resource = deps.kinds.resourceOf(apiVersion, kind);
  if (resource === undefined) return `failed to find resource referenced by paramKind: '${apiVersion}, Kind=${kind}'`;
  let place = '';
  if (resource.namespaced) {
    place = paramRef.namespace ?? namespace;
    if (place === '')
      return "can't use namespaced paramRef to match cluster-scoped resources that do not specify namespace";
  } else if (paramRef.namespace) return 'paramRef.namespace must not be provided for a cluster-scoped `paramKind`';
  const found: KubeObject[] = [];
  if (paramRef.name) {
    const object = lookups.get(resource.group, resource.resource, place, paramRef.name);
    if (object !== undefined) found.push(object);
  } else if (paramSelector !== undefined) {
    const all = lookups.list(resource.group, resource.resource, resource.namespaced ? place : undefined);
    found.push(...all.filter(({ metadata }) => paramSelector.matches(metadata.labels)));
  } else return 'one of name or selector must be provided';
  if (found.length > 0) return found.map((object) => ({ ...object, apiVersion, kind }));
  if (paramRef.parameterNotFoundAction === 'Allow') return [];
  return 'no params found for policy binding with `Deny` parameterNotFoundAction';
}

export function inputOf(subject: Subject, as: ResourceVersion, params: KubeObject | undefined): PolicyInput {
  const { attributes, lookups, deps } = subject;
  const { group, version, resource, subresource, namespace, name, operation, dryRun } = attributes;
  const user = shownUser(attributes);
  const of = { group, version, resource };
  const kindOf = (by: ResourceVersion) => {
    const sent = deps.kinds.sent({ ...by, subresource }) ?? { ...by, kind: attributes.kind };
    return { group: sent.group, version: sent.version, kind: sent.kind };
  };
  const inVersion = (object: KubeObject | undefined) => object && lookups.inVersion(object, of, as);
  const request = {
    kind: kindOf(as),
    resource: { group: as.group, version: as.version, resource: as.resource },
    requestKind: kindOf(of),
    requestResource: { group, version, resource },
    subResource: subresource,
    requestSubResource: subresource,
    name,
    namespace,
    operation,
    userInfo: { username: user.name, uid: user.uid ?? '', groups: user.groups, extra: user.extra ?? {} },
    dryRun,
    options: {},
  };
  const authorizer: AuthorizerFunction = (check) => deps.authorize(user, check);
  return {
    object: inVersion(subject.object),
    oldObject: inVersion(subject.oldObject),
    request,
    ...(namespace === '' ? {} : { namespaceObject: withUid(lookups.get('', 'namespaces', '', namespace)) }),
    params,
    authorizer,
  };
}

const withUid = (namespace: KubeObject | undefined) =>
  namespace && { ...namespace, metadata: { ...namespace.metadata, UID: namespace.metadata.uid } };
