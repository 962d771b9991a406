/**
 * A Compose project as Kubernetes objects. Pure: the same files and options give the same objects. Every key is translated, or named with its line in
 * a warning or an error.
 */
import type { KubeObject } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import type { Files } from '../files.js';
import { ComposeError, errorAt, quote, type Warn } from '../problems.js';
import type { Project } from '../read/project.js';
import { child, entriesOf, textAt, type Tree } from '../read/tree.js';
import { buildOf, type Build } from './builds.js';
import { Claims, DEFAULT_STORAGE_CLASS } from './claims.js';
import { addEnvironment, addProbes, addProgram } from './container.js';
import type { DataNames } from './data-names.js';
import { dependenciesOf, startOrder, type Dependency } from './dependencies.js';
import { Draft, type Context } from './draft.js';
import { Field } from './field.js';
import { reportLeftovers } from './leftovers.js';
import { addMounts } from './mounts.js';
import { objectName } from './names.js';
import { addNames, addPolicies, linkedNames, membershipOf } from './networks.js';
import { addPorts } from './ports.js';
import { addPrivileges, addResources } from './privileges.js';
import { MAX_PROJECT_BYTES } from './project-files.js';
import { workloadOf } from './workload.js';

const MAX_SERVICES = 200;
const MAX_ERRORS = 20;

export interface TranslateOptions {
  readonly namespace: string;
  readonly storageClass?: string | undefined;
  /** Pushed images by the service that builds them. Without one, a service names its image's tag in the cluster's registry. */
  readonly images?: ReadonlyMap<string, string> | undefined;
  /** Claims that the project already has in the cluster. */
  readonly claims?: ReadonlySet<string> | undefined;
  /** Without it, ConfigMaps and Secrets are numbered, and mutable. */
  readonly dataNames?: DataNames | undefined;
}

export interface ServicePlan {
  /** As in the file. */
  readonly name: string;
  readonly workload: KubeObject;
  /** Its ConfigMaps, Secrets, Services, Ingress and NetworkPolicy. */
  readonly objects: readonly KubeObject[];
  readonly dependencies: readonly Dependency[];
  /** Docker would leave it stopped after an exit with 0. */
  readonly mayFinish: boolean;
  /** A Job that `up` waits for, however long it runs. */
  readonly mustFinish: boolean;
  /** A container that has run so long without passing its health check is unhealthy. */
  readonly unhealthySeconds: number | undefined;
  /** Extended resources that a node must offer, each with how to offer it. */
  readonly devices: ReadonlyMap<string, string>;
  readonly urls: readonly string[];
}

export interface Translation {
  readonly claims: readonly KubeObject[];
  /** Each after those that it depends on. */
  readonly services: readonly ServicePlan[];
  readonly builds: readonly Build[];
}

export const objectsOf = ({ claims, services }: Translation): KubeObject[] => [
  ...claims,
  ...services.flatMap(({ objects, workload }) => [...objects, workload]),
];

export const identityOf = ({ kind, metadata }: KubeObject): string => `${kind?.toLowerCase()}/${metadata.name}`;

/** A service without `build` may name an image that another one builds. */
function imageOf({ key, service }: Draft, builds: readonly Build[], { images, namespace }: TranslateOptions): string {
  const image = service.get('image').text();
  const withTag = (name: string) => (name.lastIndexOf(':') > name.lastIndexOf('/') ? name : `${name}:latest`);
  const build =
    builds.find((one) => one.service === key) ?? builds.find(({ tag }) => image && withTag(tag) === withTag(image));
  if (build)
    return images?.get(build.service) ?? `${CLUSTER_REGISTRY}/${namespace}/${objectName(build.service)}:latest`;
  if (!image) throw service.error('it needs image or build');
  return image;
}

/** Runs `work` for each service, and reports the first error of each. */
function forAll<T>(services: readonly [string, Field][], work: (key: string, service: Field) => T): Map<string, T> {
  const results = new Map<string, T>();
  const errors: string[] = [];
  for (const [key, service] of services) {
    try {
      results.set(key, work(key, service));
    } catch (error) {
      if (!(error instanceof ComposeError)) throw error;
      errors.push(...error.problems);
    }
  }
  refuse(errors);
  return results;
}

function refuse(errors: readonly string[]): void {
  const distinct = [...new Set(errors)];
  const more = distinct.length > MAX_ERRORS ? [`and ${distinct.length - MAX_ERRORS} more`] : [];
  if (distinct.length > 0) throw new ComposeError(...distinct.slice(0, MAX_ERRORS), ...more);
}

/** `my_db` and `my-db` have the same object name. Those of other profiles count too: they may be deployed by another run. */
function refuseTwins({ model, disabled }: Project): void {
  const check = (what: string, named: readonly (readonly [string, Tree])[]) => {
    const firsts = new Map<string, string>();
    for (const [name, { at }] of named) {
      const first = firsts.get(objectName(name)) ?? name;
      if (first !== name)
        throw errorAt(
          at,
          `the ${what} ${quote(first)} and ${quote(name)} would both be named ${objectName(name)}; rename one`,
        );
      firsts.set(objectName(name), name);
    }
  };
  const section = (key: string) => [...entriesOf(child(model, key), key)];
  check('services', [...section('services'), ...disabled]);
  check(
    'volumes',
    section('volumes').map(([key, volume]) => [textAt(volume, 'name') || key, volume]),
  );
}

/** The name of one service's object may be that of another's, and two services may ask for the same alias. */
function checkNames(services: readonly { draft: Draft; aliases: readonly string[] }[]): void {
  const owners = new Map<string, string>();
  for (const { draft, aliases } of services) {
    for (const name of [...draft.objects.map(identityOf), draft.name, ...aliases]) {
      const owner = owners.get(name) ?? draft.key;
      owners.set(name, owner);
      if (owner === draft.key) continue;
      if (name.includes('/')) throw draft.service.error(`it would share ${name} with the service ${owner}; rename one`);
      draft.service.warn(`${quote(name)} is also a name of ${owner}; names are the same on all networks`);
    }
  }
}

/** Definitions that no enabled service uses have no effect in Docker either. */
function skipUnused(root: Field): void {
  for (const section of ['volumes', 'networks', 'secrets', 'configs']) {
    const definitions = root.get(section);
    for (const { path } of definitions.unread()) if (path.length === 2) definitions.get(String(path[1])).skip();
  }
}

export function translate(project: Project, files: Files, options: TranslateOptions, warn: Warn): Translation {
  const root = new Field(project.model, [], warn);
  const { namespace, dataNames } = options;
  const claims = new Claims(options.storageClass ?? DEFAULT_STORAGE_CLASS, options.claims ?? new Set());
  const context: Context = { project, root, files, namespace, claims, dataNames, room: { bytes: MAX_PROJECT_BYTES } };
  const services = root.get('services').entries();
  if (services.length + project.disabled.size > MAX_SERVICES)
    throw root.get('services').error(`there are more than ${MAX_SERVICES}`);
  if (services.length === 0)
    throw errorAt(
      root.at,
      project.disabled.size > 0 ? 'no service is enabled; choose a --profile' : 'it has no services',
    );
  refuseTwins(project);
  root.get('name').text();
  root.get('version').text();

  const dependencies = forAll(services, (_, service) => dependenciesOf(service, context));
  const order = startOrder(dependencies, root.get('services'));
  const awaited = [...dependencies.values()]
    .flat()
    .filter(({ condition }) => condition === 'service_completed_successfully');
  const builds = [...forAll(services, (key, service) => buildOf(key, service, context)).values()].flatMap(
    (build) => build ?? [],
  );
  const linked = linkedNames(context);
  const translated = forAll(services, (key, service) => {
    if (!/^[\w.-]+$/.test(key)) throw service.error('a service name has only letters, digits, ".", "_" and "-"');
    const draft = new Draft(key, service, context);
    service.get('profiles').texts();
    draft.container.image = imageOf(draft, builds, options);
    const membership = membershipOf(draft);
    draft.isExclusive = draft.pod.hostNetwork === true;
    const aliases = addNames(draft, linked.get(key) ?? []);
    const reach = addPorts(draft, aliases);
    for (const add of [addProgram, addEnvironment, addPrivileges, addResources, addMounts]) add(draft);
    const isAwaited = awaited.some((one) => one.service === key);
    const unhealthySeconds = addProbes(draft, isAwaited ? undefined : reach.main);
    const workload = workloadOf(draft, { isAwaited, isServer: reach.isServer || unhealthySeconds !== undefined });
    return { draft, aliases, unhealthySeconds, ...membership, ...reach, ...workload };
  });
  const all = order.flatMap((key) => translated.get(key) ?? []);
  addPolicies(all, context);
  checkNames(all);
  skipUnused(root);
  refuse(reportLeftovers(root));

  const overlapping = new Set(all.filter(({ overlaps }) => overlaps).map(({ draft }) => draft.key));
  return {
    claims: claims.objects(namespace, project.name, overlapping),
    services: all.map(({ draft, object, mayFinish, mustFinish, unhealthySeconds, urls }) => ({
      name: draft.key,
      workload: object,
      objects: draft.objects,
      dependencies: dependencies.get(draft.key) ?? [],
      mayFinish,
      mustFinish,
      unhealthySeconds,
      devices: draft.devices,
      urls,
    })),
    builds,
  };
}
