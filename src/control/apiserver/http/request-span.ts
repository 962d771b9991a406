/** The span of a request, named as upstream's API server names it. */
import type { Span, Tracer } from '../../../base/tracing.js';
import { MASTERS_GROUP, type UserInfo } from '../../../security/authn/user.js';
import type { Target } from './access.js';
import type { ApiRequest } from './messages.js';

/** Whose `traceparent` decides what is traced; a trace of anybody else is only linked to. */
const TRUSTED = new Set([MASTERS_GROUP, 'system:monitoring']);

export interface TracedRequest {
  readonly request: ApiRequest;
  readonly url: URL;
  readonly requester: UserInfo;
  readonly target: Target | undefined;
  readonly auditId: string;
  readonly beganMs: number;
}

/** Undefined for requests that are not traced. */
export function requestSpan({ tracer }: { readonly tracer?: Tracer }, traced: TracedRequest): Span | undefined {
  if (!tracer) return undefined;
  const { request, url, requester, target, auditId, beganMs } = traced;
  const { method = 'GET', headers } = request;
  const { traceparent } = headers;
  return tracer.begin(`${method} ${target ? routeOf(target) : url.pathname}`, {
    traceparent: typeof traceparent === 'string' ? traceparent : undefined,
    trusted: requester.groups.some((group) => TRUSTED.has(group)),
    kind: 'server',
    beganMs,
    attributes: {
      'http.request.method': method,
      'url.path': url.pathname,
      'url.query': url.search.slice(1),
      'user_agent.original': headers['user-agent'] ?? '',
      'audit-id': auditId,
    },
  });
}

function routeOf({ path }: Target): string {
  const { group, version, namespace, resource, name, subresource } = path;
  const parts = [
    group === '' ? '/api' : `/apis/${group}`,
    version,
    ...(namespace === '' ? [] : ['namespaces', '{:namespace}']),
    resource,
    ...(name === '' ? [] : ['{:name}']),
    ...(subresource === '' ? [] : [subresource]),
  ];
  return parts.join('/');
}
