/**
 * What `up` notes on workloads and claims about the files that they came from. Later commands decide from these notes,
 * which do not depend on how a release translates the files. Absent: the files are unknown. Pure.
 */
import { posix } from 'node:path';
import * as z from 'zod';
import type { KubeObject } from '../../../api/object.js';
import { compareText } from '../../../base/text-order.js';
import { RELATIVE } from '../../read/long-forms.js';
import type { Project } from '../../read/project.js';
import { child, isEntries, isItems, itemsOf, textAt, withEntries, without, type Tree } from '../../read/tree.js';
import { objectName, ORIGIN_ANNOTATION, parseNote, shortHash } from '../../translate/names.js';
import type { Translation } from '../../translate/translate.js';

const condition = z.enum(['service_started', 'service_healthy', 'service_completed_successfully']);
const originSchema = z.object({
  directory: z.string(),
  paths: z.array(z.string()).optional(),
  /** On a workload that `skein git` has deployed. `inputs` is the digest of its deployment. */
  commit: z.object({ id: z.string(), inputs: z.string() }).optional(),
  /** The hash of what the files say about a workload's services. */
  definition: z.string().optional(),
  /** On a Job: the hash of what the files say about its networks. */
  networks: z.string().optional(),
  /** By the names of the services' objects. */
  dependencies: z.array(z.object({ service: z.string(), condition })).optional(),
  mustFinish: z.boolean().optional(),
  /** After this long without a passed health check, Docker calls a container unhealthy. */
  unhealthySeconds: z.number().optional(),
  /** Of a service that is scaled to 0 when it has exited with 0. */
  replicas: z.number().optional(),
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

/** The same holds for commands and labels, and for the options of a logging driver. */
function withoutValues(service: Tree): Tree {
  const inner = Object.entries({ healthcheck: 'test', deploy: 'labels', logging: 'options' }).flatMap(([key, part]) => {
    const section = child(service, key);
    return section ? [[key, without(section, part)] as const] : [];
  });
  const keys = ['command', 'entrypoint', 'post_start', 'pre_stop', 'labels', 'annotations'];
  return withEntries(keys.reduce(without, service), inner);
}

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

/** The storage of a service that is not the project's, and does not move with it: a machine's paths, and devices. */
function outsideStorageOf(service: Tree, { model, directory }: Project): unknown[] {
  return itemsOf(child(service, 'volumes'), 'volumes').flatMap((mount) => {
    const type = textAt(mount, 'type');
    const source = textAt(mount, 'source');
    const options = type === 'volume' && child(child(child(model, 'volumes'), source), 'driver_opts');
    if (options) return [[source, canonical(options)]];
    const isOutside = textAt(mount, RELATIVE) !== 'true' && `${posix.relative(directory, source)}/`.startsWith('../');
    return type === 'bind' && isOutside ? [[source, textAt(child(mount, 'x-skein'), 'socket')]] : [];
  });
}

function networksOf(service: Tree, { model }: Project): unknown[] {
  const keys = keysOf(child(service, 'networks')).sort();
  return (keys.length > 0 ? keys : ['default']).map((key) => {
    const definition = child(child(model, 'networks'), key);
    return isEntries(definition?.value) ? canonical(definition) : [];
  });
}

export function withOrigins(translation: Translation, project: Project): Translation {
  const { model, directory, paths, commit } = project;
  const services = translation.services.map((one) => {
    const written = one.images.flatMap(({ service }) => child(child(model, 'services'), service) ?? []);
    const hashOf = (trees: readonly Tree[]) =>
      shortHash(
        trees.flatMap((tree) => [canonical(UNHASHED.reduce(without, tree)), ...outsideStorageOf(tree, project)]),
      );
    const definition = hashOf(written.map(withoutValues));
    const dependencies = one.dependencies.map((other) => ({ ...other, service: objectName(other.service) }));
    const networks =
      one.workload.kind === 'Job' ? shortHash(written.map((tree) => networksOf(tree, project))) : undefined;
    const origin = {
      directory,
      paths: [...paths],
      commit,
      definition,
      networks,
      dependencies,
      mustFinish: one.mustFinish,
      unhealthySeconds: one.unhealthySeconds,
      replicas: one.mayFinish ? (one.workload.spec as { replicas?: number }).replicas : undefined,
    };
    return { ...one, workload: withOrigin(one.workload, origin), wholeDefinition: hashOf(written) };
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
