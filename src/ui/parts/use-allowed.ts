import { useEffect, useState } from 'preact/hooks';
import { useApp } from '../app.js';
import type { KindOf } from '../model/kinds.js';

const API_VERSION = 'authorization.k8s.io/v1';

/** Whether to offer an action. False until the server has answered, and true if it cannot tell. */
export function useAllowed(verb: string, { group, resource }: KindOf, namespace = '', subresource = ''): boolean {
  const { api } = useApp();
  const [isAllowed, setAllowed] = useState(false);
  useEffect(() => {
    const spec = { resourceAttributes: { verb, group, resource, subresource, namespace } };
    const ask = { method: 'POST', body: { apiVersion: API_VERSION, kind: 'SelfSubjectAccessReview', spec } };
    api.json<{ status: { allowed: boolean } }>(`/apis/${API_VERSION}/selfsubjectaccessreviews`, ask).then(
      ({ status }) => setAllowed(status.allowed),
      () => setAllowed(true),
    );
  }, [verb, group, resource, subresource, namespace, api.token.value]);
  return isAllowed;
}
