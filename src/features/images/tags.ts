/** Compares the images that projects run with those that their tags name now. */
import { concurrently } from '../../base/concurrently.js';
import { isRecord } from '../../base/is-record.js';
import { errorText } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { SECRETS, SERVICEACCOUNTS } from '../../api/resource.js';
import { isNotFound } from '../../api/errors.js';
import { PROJECT_ANNOTATION } from '../../api/skein/compose-labels.js';
import { UPDATE_ANNOTATION, type News } from '../../api/skein/image-news.js';
import { pullSecretPlaces } from '../../api/skein/registry-logins.js';
import type { Client } from '../../client/client.js';
import { taggedImages } from '../../compose/deploy/images/update-plan.js';
import { unless } from '../../compose/deploy/project-client.js';
import { parseNote } from '../../compose/translate/names.js';
import type { Registries } from './registries.js';

/** Further services of a namespace are not checked. */
export const MAX_TAGS_PER_NAMESPACE = 200;
const AT_ONCE = 4;
const MAX_TEXT = 300;

export interface Tag extends News {
  readonly timeZone?: string | undefined;
}

/** The workloads are those of one namespace. Their annotations are the users' text. */
export function tagsOf(workloads: readonly Stored[]): Tag[] {
  const tags = workloads.flatMap((workload) => {
    const { namespace = '', name, annotations = {}, ownerReferences } = workload.metadata;
    const [project = '', policies] = [annotations[PROJECT_ANNOTATION], parseNote(annotations[UPDATE_ANNOTATION])];
    if (!/^[\w-]{1,253}$/.test(project) || ownerReferences?.length) return [];
    return taggedImages(workload).flatMap(([service, { reference, id }]) => {
      if (!/^[\w.-]{1,100}$/.test(service) || Math.max(reference.length, id.length) > MAX_TEXT) return [];
      const policy = isRecord(policies) ? policies[service] : undefined;
      const [update, timeZone] = ['schedule', 'timeZone'].map((key) =>
        isRecord(policy) && typeof policy[key] === 'string' ? policy[key].slice(0, MAX_TEXT) : undefined,
      );
      const deployed = id.slice(id.indexOf('@') + 1);
      return { namespace, project, service, reference, deployed, update, timeZone, kind: workload.kind ?? '', name };
    });
  });
  return tags.slice(0, MAX_TAGS_PER_NAMESPACE);
}

/** Each tag is asked for once, with the logins of the namespace. */
export async function withLatest(
  client: Client,
  registries: Pick<Registries, 'digestOf'>,
  tags: readonly Tag[],
): Promise<Tag[]> {
  const namespace = tags[0]?.namespace;
  if (namespace === undefined) return [];
  const account = await client.get(SERVICEACCOUNTS, namespace, 'default').catch(unless(isNotFound));
  const places = pullSecretPlaces(
    namespace,
    account?.imagePullSecrets?.slice(0, 20).map(({ name }) => name),
  );
  const read = places.map((place) => client.get(SECRETS, place.namespace, place.name).catch(unless(isNotFound)));
  const secrets = (await Promise.all(read)).flatMap((one) => one ?? []);
  const found = new Map<string, Pick<Tag, 'latest' | 'failure'>>();
  await concurrently([...new Set(tags.map(({ reference }) => reference))], AT_ONCE, async (reference) => {
    const answer = registries.digestOf(reference, secrets).then(
      (latest) => ({ latest }),
      (error: unknown) => ({ failure: errorText(error).slice(0, MAX_TEXT) }),
    );
    found.set(reference, await answer);
  });
  return tags.map((tag) => ({ ...tag, ...found.get(tag.reference) }));
}
