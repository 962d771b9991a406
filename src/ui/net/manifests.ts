/**
 * Previews and applies a manifest. A hand-written manifest goes through server-side apply (fields that it omits stay);
 * a whole object, as read from the cluster with its uid, replaces the existing one. Of one that the user has opened,
 * only their changes count.
 */
import type { KubeObject } from '../../api/object.js';
import { LAST_APPLIED } from '../model/annotations.js';
import { withEdit } from '../model/edits.js';
import { pathOf, type KindOf } from '../model/kinds.js';
import { ApiFailure, type Api } from './api.js';
import type { Discovery } from './discovery.js';

export const FIELD_MANAGER = 'skein-dashboard';

const OVERTAKEN = 'someone else has changed it: review the changes again';

export interface Step {
  readonly object: KubeObject;
  readonly kind: KindOf;
  readonly namespace: string;
  readonly live: KubeObject | undefined;
  readonly result: KubeObject;
}

export interface Rehearsal {
  readonly steps: readonly Step[];
  /** Fields that others have set, and this would take over, in the server's words. */
  readonly conflicts: readonly string[];
  /** The user has chosen to take them over. */
  readonly isForced: boolean;
}

export interface ManifestsDeps {
  readonly api: Api;
  readonly discovery: Discovery;
}

export class Manifests {
  constructor(private readonly deps: ManifestsDeps) {}

  /** @param opened are the objects as they were when the user began to edit them */
  async rehearse(
    objects: readonly KubeObject[],
    namespace: string,
    force: boolean,
    opened: readonly KubeObject[] = [],
  ): Promise<Rehearsal> {
    const steps: Step[] = [];
    const conflicts: string[] = [];
    for (const typed of objects) {
      const [group, version] = groupOf(typed.apiVersion ?? '');
      const kind = await this.deps.discovery.find({ group, version, kind: typed.kind ?? '' });
      const place = kind.namespaced ? (typed.metadata.namespace ?? (namespace || 'default')) : '';
      const live = await this.live(kind, place, typed.metadata.name ?? '');
      const { object, overridden } = onLive(typed, live, opened);
      if (!force) conflicts.push(...overridden.map((text) => `${typed.kind} ${typed.metadata.name}: ${text}`));
      try {
        steps.push({
          object,
          kind,
          namespace: place,
          live,
          result: await this.send({ object, kind, namespace: place, live }, force, true),
        });
      } catch (error) {
        // Nothing can be tried in a namespace that this manifest makes.
        if (error instanceof ApiFailure && error.code === 404 && steps.some(makes(place))) {
          const result = { ...object, metadata: { ...object.metadata, namespace: place } };
          steps.push({ object, kind, namespace: place, live, result });
          continue;
        }
        const isConflict = error instanceof ApiFailure && error.code === 409 && error.details['causes'] !== undefined;
        if (!isConflict) throw failureAt(object, error);
        conflicts.push(error.message);
      }
    }
    return { steps, conflicts, isForced: force };
  }

  /** Applies the steps in the manifest's order, and stops at the first failure. */
  async apply(steps: readonly Step[], force: boolean): Promise<void> {
    for (const step of steps) {
      try {
        await this.sendSeen(step, steps, force);
      } catch (error) {
        throw failureAt(step.object, error);
      }
    }
  }

  /** Server-side apply alone would not do: it sees no conflict between two users of this page. */
  private async sendSeen(step: Step, steps: readonly Step[], force: boolean): Promise<void> {
    const { object, kind, namespace, live } = step;
    const now = await this.live(kind, namespace, object.metadata.name ?? '');
    // A new namespace gets some objects by itself.
    const isAsSeen = live ? now && wantedOf(now) === wantedOf(live) : !now || steps.some(makes(namespace));
    if (!isAsSeen) throw new Error(OVERTAKEN);
    await this.send(step, force, false);
  }

  private async live(kind: KindOf, namespace: string, name: string): Promise<KubeObject | undefined> {
    try {
      return await this.deps.api.json<KubeObject>(pathOf(kind, namespace, name));
    } catch (error) {
      if (error instanceof ApiFailure && error.code === 404) return undefined;
      throw error;
    }
  }

  /** Never overwrites another user's later changes; status updates by controllers in the meantime do no harm. */
  private async replace(path: string, object: KubeObject, seen: KubeObject): Promise<KubeObject> {
    const { api } = this.deps;
    for (let live = seen; ;) {
      const { uid, resourceVersion, annotations } = live.metadata;
      const applied = annotations?.[LAST_APPLIED];
      const kept = applied === undefined ? {} : { [LAST_APPLIED]: applied };
      const metadata = {
        ...object.metadata,
        uid,
        resourceVersion,
        annotations: { ...kept, ...object.metadata.annotations },
      };
      try {
        return await api.json(path, { method: 'PUT', body: { status: live['status'], ...object, metadata } });
      } catch (error) {
        if (!(error instanceof ApiFailure) || error.code !== 409) throw error;
        live = await api.json<KubeObject>(path.replace(/\?.*/, ''));
        if (wantedOf(live) !== wantedOf(seen)) throw new Error(OVERTAKEN, { cause: error });
      }
    }
  }

  private send(
    { object, kind, namespace, live }: Pick<Step, 'object' | 'kind' | 'namespace' | 'live'>,
    force: boolean,
    rehearsal: boolean,
  ): Promise<KubeObject> {
    const query = new URLSearchParams({ fieldManager: FIELD_MANAGER, fieldValidation: 'Strict' });
    if (rehearsal) query.set('dryRun', 'All');
    const { name = '', uid } = object.metadata;
    const { api } = this.deps;
    if (uid !== undefined && live) return this.replace(`${pathOf(kind, namespace, name)}?${query}`, object, live);
    if (uid !== undefined) {
      const { uid: _, resourceVersion: __, creationTimestamp: ___, ...metadata } = object.metadata;
      return api.json(`${pathOf(kind, namespace)}?${query}`, { method: 'POST', body: { ...object, metadata } });
    }
    query.set('force', String(force));
    return api.json(`${pathOf(kind, namespace, name)}?${query}`, {
      method: 'PATCH',
      type: 'application/apply-patch+yaml',
      body: object,
    });
  }
}

/** What to send for a whole object, and the changes of others that this would undo. */
function onLive(typed: KubeObject, live: KubeObject | undefined, opened: readonly KubeObject[]) {
  const { uid, name, resourceVersion } = typed.metadata;
  if (uid === undefined || !live) return { object: typed, overridden: [] };
  const base = opened.find(({ metadata }) => metadata.uid === uid && metadata.name === name);
  if (!base) {
    const isStale = resourceVersion !== undefined && resourceVersion !== live.metadata.resourceVersion;
    return { object: typed, overridden: isStale ? ['it has changed since this text was copied'] : [] };
  }
  const { value, conflicts } = withEdit(base, typed, JSON.parse(wantedOf(live)));
  const overridden = conflicts.map((path) => `${path} has changed since you opened it`);
  return { object: value as KubeObject, overridden };
}

const makes =
  (namespace: string) =>
  ({ object: { kind, metadata }, live }: Step) =>
    kind === 'Namespace' && metadata.name === namespace && !live;

/** What people want of an object, as a text to compare. */
const wantedOf = ({ metadata, ...rest }: KubeObject): string =>
  JSON.stringify({
    ...rest,
    status: undefined,
    metadata: { ...metadata, resourceVersion: undefined, managedFields: undefined },
  });

function groupOf(apiVersion: string): [group: string, version: string] {
  const slash = apiVersion.indexOf('/');
  return slash < 0 ? ['', apiVersion] : [apiVersion.slice(0, slash), apiVersion.slice(slash + 1)];
}

function failureAt({ kind, metadata }: KubeObject, error: unknown): Error {
  const text = error instanceof Error ? error.message : String(error);
  return new Error(`${kind} ${metadata.name}: ${text}`, { cause: error });
}
