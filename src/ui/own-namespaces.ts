import { OWN_NAMESPACES_PATH } from '../api/skein/project-commands.js';
import { useObjects } from './app.js';
import { NAMESPACES } from './kinds.js';
import { usePolled } from './parts/use-polled.js';

/** The namespaces of a user who may not list them all. Undefined for other users, and until the peer has answered. */
export function useOwnNamespaces(): readonly string[] | undefined {
  const isForbidden = useObjects(NAMESPACES).failure.value?.code === 403;
  const { value, failure } = usePolled<{ items: string[] }>(isForbidden ? OWN_NAMESPACES_PATH : undefined, 30_000);
  return failure ? [] : value?.items;
}
