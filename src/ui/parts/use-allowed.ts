/** What the user may do, so that the page offers nothing else. The server decides each request by itself. */
import { useEffect, useState } from 'preact/hooks';
import { useApp } from '../app.js';
import type { KindOf } from '../model/kinds.js';

const API_VERSION = 'authorization.k8s.io/v1';

/** Undefined until the server has answered, and true if it cannot tell. */
function useReview<T>(kind: string, spec: object, isYes: (status: T) => boolean): boolean | undefined {
  const { api } = useApp();
  const [answer, setAnswer] = useState<boolean>();
  useEffect(() => {
    let isOutdated = false;
    const ask = { method: 'POST', isRead: true, body: { apiVersion: API_VERSION, kind, spec } };
    api.json<{ status: T }>(`/apis/${API_VERSION}/${kind.toLowerCase()}s`, ask).then(
      ({ status }) => isOutdated || setAnswer(isYes(status)),
      () => isOutdated || setAnswer(true),
    );
    return () => void (isOutdated = true);
  }, [JSON.stringify(spec), api.token.value]);
  return answer;
}

const useAccess = (spec: object) =>
  useReview<{ allowed: boolean }>('SelfSubjectAccessReview', spec, ({ allowed }) => allowed);

/** Undefined until the server has answered. */
export const useAllowed = (
  verb: string,
  { group, resource }: Pick<KindOf, 'group' | 'resource'>,
  namespace = '',
  subresource = '',
): boolean | undefined => useAccess({ resourceAttributes: { verb, group, resource, subresource, namespace } });

export const useMayGet = (path: string): boolean | undefined =>
  useAccess({ nonResourceAttributes: { verb: 'get', path } });

interface Rules {
  readonly incomplete?: boolean;
  readonly resourceRules?: readonly { readonly verbs: readonly string[] }[];
}

/** Whether the user may apply a manifest of any kind there. */
export const useMayApply = (namespace: string): boolean | undefined =>
  useReview<Rules>(
    'SelfSubjectRulesReview',
    { namespace },
    ({ incomplete = false, resourceRules = [] }) =>
      incomplete || resourceRules.some(({ verbs }) => verbs.includes('patch') || verbs.includes('*')),
  );
