/**
 * What `up` notes on workloads and claims about the files that they came from. Later commands decide from these notes,
 * which do not depend on how a release translates the files. Objects of earlier releases have none. Pure.
 */
import * as z from 'zod';
import type { KubeObject } from '../../api/object.js';
import { compareText } from '../../base/text-order.js';
import type { Project } from '../read/project.js';
import { child, isEntries, isItems, without, type Tree } from '../read/tree.js';
import { objectName, ORIGIN_ANNOTATION, parseNote, shortHash } from '../translate/names.js';
import type { Translation } from '../translate/translate.js';

const condition = z.enum(['service_started', 'service_healthy', 'service_completed_successfully']);
const originSchema = z.object({
  directory: z.string(),
  paths: z.array(z.string()).optional(),
  /** The hash of what the files say about a workload's services. */
  definition: z.string().optional(),
  /** By the names of the services' objects. */
  dependencies: z.array(z.object({ service: z.string(), condition })).optional(),
  mustFinish: z.boolean().optional(),
  /** The project made this claim, and the files have since marked it as external. */
  isExternal: z.boolean().optional(),
});

export type Origin = z.infer<typeof originSchema>;

export const originOf = ({ metadata }: KubeObject): Origin | undefined =>
  originSchema.safeParse(parseNote(metadata.annotations?.[ORIGIN_ANNOTATION])).data;

export const annotated = <T extends KubeObject>(object: T, key: string, value: string): T => ({
  ...object,
  metadata: { ...object.metadata, annotations: { ...object.metadata.annotations, [key]: value } },
});

export const withOrigin = <T extends KubeObject>(object: T, origin: Origin): T =>
  annotated(object, ORIGIN_ANNOTATION, JSON.stringify(origin));

/**
 * A hash of variables or build arguments would let its readers test guesses of a password, so their results are
 * compared instead. The other keys do not describe the container.
 */
const UNHASHED = ['environment', 'build', 'depends_on', 'profiles', 'pull_policy'];

/** The same for every order of keys. Mounted paths move with the project, so what they lead to is compared instead. */
function canonical({ value }: Tree, key = ''): unknown {
  if (isItems(value)) return value.map((item) => canonical(item));
  if (isEntries(value)) {
    return [...value]
      .filter(([name]) => !name.startsWith('x-'))
      .sort(([a], [b]) => compareText(a, b))
      .map(([name, item]) => [name, canonical(item, name)]);
  }
  const text = String(value);
  return key === 'source' && text.startsWith('/') ? '/' : text;
}

export function withOrigins(translation: Translation, { model, directory, paths }: Project): Translation {
  const services = translation.services.map((one) => {
    const written = one.images.flatMap(({ service }) => child(child(model, 'services'), service) ?? []);
    const definition = shortHash(written.map((tree) => canonical(UNHASHED.reduce(without, tree))));
    const dependencies = one.dependencies.map((other) => ({ ...other, service: objectName(other.service) }));
    const origin = { directory, paths: [...paths], definition, dependencies, mustFinish: one.mustFinish };
    return { ...one, workload: withOrigin(one.workload, origin) };
  });
  const claims = translation.claims.map((one) => ({ ...one, object: withOrigin(one.object, { directory }) }));
  return { ...translation, services, claims };
}

export function keysOf(tree: Tree | undefined): string[] {
  return isEntries(tree?.value) ? [...tree.value.keys()] : [];
}

/** The object names of all services in the files, whatever their profiles. */
export const servicesIn = ({ model, disabled }: Project): Set<string> =>
  new Set([...keysOf(child(model, 'services')), ...disabled.keys()].map(objectName));
