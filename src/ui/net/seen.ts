/** Writes that take effect only on the object that the user saw, and not on a later one of the same name. */
import type { KubeObject, Stored } from '../../api/object.js';
import { ApiFailure, type Api } from './api.js';

/** Controllers write the status of a busy object all the time. */
const ATTEMPTS = 5;

export interface Patch {
  readonly type: string;
  readonly body: unknown;
}

const replaced = (name: string) => `${name} was deleted and created again, so nothing was changed`;

function pinned({ type, body }: Patch, resourceVersion: string | undefined): Patch {
  if (Array.isArray(body))
    return { type, body: [{ op: 'replace', path: '/metadata/resourceVersion', value: resourceVersion }, ...body] };
  const { metadata, ...rest } = body as Partial<KubeObject>;
  return { type, body: { ...rest, metadata: { ...metadata, resourceVersion } } };
}

/** @param patchFor gets the object as it is now, and throws if what the user relied on has changed */
export async function patchSeen<T extends KubeObject>(
  api: Pick<Api, 'json'>,
  path: string,
  { metadata: { name, uid } }: Stored,
  patchFor: (live: Stored<T>) => Patch,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const live = await api.json<Stored<T>>(path);
    if (live.metadata.uid !== uid) throw new Error(replaced(name));
    try {
      await api.json(path, { method: 'PATCH', ...pinned(patchFor(live), live.metadata.resourceVersion) });
      return;
    } catch (error) {
      if (!(error instanceof ApiFailure) || error.code !== 409 || attempt === ATTEMPTS) throw error;
    }
  }
}

/** Deletes its dependents too, which the API does not do for a Job by default. */
export async function deleteSeen(
  api: Pick<Api, 'json'>,
  path: string,
  { metadata: { name, uid } }: Stored,
): Promise<void> {
  try {
    await api.json(path, { method: 'DELETE', body: { preconditions: { uid }, propagationPolicy: 'Background' } });
  } catch (error) {
    throw error instanceof ApiFailure && error.code === 409 ? new Error(replaced(name), { cause: error }) : error;
  }
}
