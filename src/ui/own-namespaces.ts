import { useEffect, useState } from 'preact/hooks';
import { OWN_NAMESPACES_PATH } from '../api/skein/project-commands.js';
import { useApp, useObjects } from './app.js';
import { NAMESPACES } from './kinds.js';
import { homeOf } from './model/token.js';
import { usePolled } from './parts/use-polled.js';

/**
 * Keeps `ownNamespaces` current for a user who may not list all namespaces. Returns whether it is known where the user
 * may look: until then, a list would be refused for no reason that lasts.
 */
export function useScope(): boolean {
  const { api, namespace, ownNamespaces, router, usage } = useApp();
  // `skein ui` names the namespace of its context.
  const [linked] = useState(router.place.peek().query.get('namespace'));
  const { complete, failure: refusal } = useObjects(NAMESPACES);
  const isForbidden = refusal.value?.code === 403;
  const { value, failure } = usePolled<{ items: string[] }>(isForbidden ? OWN_NAMESPACES_PATH : undefined, 30_000);
  const own = isForbidden ? (value?.items ?? ownNamespaces.peek() ?? (failure && [])) : undefined;
  useEffect(() => {
    if (own && own.length < 2 && namespace.value === '')
      namespace.value = own[0] ?? linked ?? homeOf(api.token.value) ?? '';
    ownNamespaces.value = own;
    void usage.look();
  }, [own?.join()]);
  return isForbidden ? ownNamespaces.value !== undefined : complete.value || refusal.value !== undefined;
}
