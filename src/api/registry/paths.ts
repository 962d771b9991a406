/** The paths of the OCI distribution API. Pure. */
import { parseRepository, type Repository } from './names.js';

export const REGISTRY_ROOT = '/v2/';

export interface RegistryPath {
  readonly repository: Repository;
  readonly endpoint: 'manifests' | 'blobs' | 'uploads' | 'tags';
  /** A tag, a digest or an upload's id; not validated. Empty where an upload begins. */
  readonly reference: string;
}

/** Undefined if it is no such path, or names no valid repository. */
export function parseRegistryPath(pathname: string): RegistryPath | undefined {
  const parts = pathname.slice(REGISTRY_ROOT.length).split('/');
  const [reference = '', word] = [parts.pop(), parts.pop()];
  const isUpload = word === 'uploads' && parts.pop() === 'blobs';
  const repository = parseRepository(parts.join('/'));
  if (!repository) return undefined;
  // Some clients escape a digest's colon.
  const named = { repository, reference: reference.replace(/%3a/i, ':') };
  if (isUpload) return { ...named, endpoint: 'uploads' };
  if (word === 'manifests' || word === 'blobs') return { ...named, endpoint: word };
  return word === 'tags' && reference === 'list' ? { ...named, endpoint: 'tags' } : undefined;
}
