/**
 * A Compose project as Kubernetes objects. Pure: the same files and options give the same objects. Every key is
 * translated, or named with its line in a warning or an error.
 */
import type { KubeObject } from '../../api/object.js';
import type { WholeDefinition } from '../../api/previous-release.js';
import type { Files } from '../files.js';
import { ComposeError, errorAt, quote, type Warn } from '../problems.js';
import type { Project } from '../read/project.js';
import { child, entriesOf, textAt, type Tree } from '../read/tree.js';
import { mountThroughAllowedPaths } from './allowed-paths.js';
import { buildOf, type Build } from './builds.js';
import { Claims, DEFAULT_STORAGE_CLASS, type ClaimPlan } from './claims.js';
import { addConstraints } from './constraints.js';
import { addEnvironment, addProbes, addProgram } from './container.js';
import { dependenciesOf, networkOwnerOf, startOrder, type Condition, type Dependency } from './dependencies.js';
import { describeServices } from './descriptions.js';
import { Discovery } from './discovery.js';
import { Draft, type Context } from './draft.js';
import { warnOfDroppedClaims } from './dropped-claims.js';
import { NEW_PROJECT } from './exposure.js';
import { Field } from './field.js';
import { FilledClaims } from './filled-claims.js';
import { addHiddenWords } from './hidden-values.js';
import { addImage, type ImageWish } from './images.js';
import { reportLeftovers } from './leftovers.js';
import { hasNeighbours, membershipOf, sharedNetworksOf, type SharedNetwork } from './membership.js';
import { addMounts } from './mounts.js';
import { objectName } from './names.js';
import { addNames, linkedNames } from './networks.js';
import type { Home, TranslateOptions } from './options.js';
import { addOwners } from './owners.js';
import { place } from './placement.js';
import { addPolicies } from './policies.js';
import { addPorts } from './ports.js';
import { addPrivileges, addProcessSettings, addResources } from './privileges.js';
import { ProjectDirectories } from './project-directories.js';
import { MAX_PROJECT_BYTES } from './project-files.js';
import { separated } from './restored-copy.js';
import { runOf } from './run.js';
import { checkGuest, joinGuests, podDependencies } from './shared-pod.js';
import { isRestartedAnyway, workloadOf } from './workload.js';
import { addSleep, adviseHealthCheck } from './sleep.js';
import { addCommandJobs } from './scheduled-jobs.js';

const MAX_SERVICES = 200;
const MAX_ERRORS = 20;

export type { TranslateOptions };

export interface ServicePlan extends WholeDefinition {
  /** The service's name in the file. The plan includes the services that share its network. */
  readonly name: string;
  readonly workload: KubeObject;
  /** The service's Secrets, Services, Ingress and NetworkPolicy. */
  readonly objects: readonly KubeObject[];
  readonly dependencies: readonly Dependency[];
  /** Docker would leave it stopped after an exit with 0. */
  readonly mayFinish: boolean;
  /** A Job that `up` waits for, however long it runs. */
  readonly mustFinish: boolean;
  /** A container that has run this long without passing its health check is unhealthy. */
  readonly unhealthySeconds: number | undefined;
  /** Extended resources that a node must offer, each with how to offer it. */
  readonly devices: ReadonlyMap<string, string>;
  readonly urls: readonly string[];
  readonly images: readonly ImageWish[];
  /** Paths in its containers that have a volume although the file names none. */
  readonly unnamedPaths: readonly string[];
  /** Without a restart policy, Docker would leave the service stopped after a failure. */
  readonly hasRestartPolicy: boolean;
  /** Present only in a restored copy: what the service would share with the original. */
  readonly shared?: readonly string[];
}

export interface Translation {
  readonly claims: readonly ClaimPlan[];
  /** Each after those that it depends on. */
  readonly services: readonly ServicePlan[];
  readonly builds: readonly Build[];
  readonly homes: readonly Home[];
  readonly networks: readonly SharedNetwork[];
}

export const objectsOf = ({ claims, services }: Translation): KubeObject[] => [
  ...claims.map(({ object }) => object),
  ...services.flatMap(({ objects, workload }) => [...objects, workload]),
];

export const identityOf = ({ kind, metadata }: KubeObject): string => `${kind?.toLowerCase()}/${metadata.name}`;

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

/**
 * `my_db` and `my-db` have the same object name. Those of other profiles count too: they may be deployed by another
 * run.
 */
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

type Dependencies = ReadonlyMap<string, readonly Dependency[]>;

/** Each service by itself, in the order in which they start. */
function draftAll(context: Context, dependencies: Dependencies, builds: readonly Build[]) {
  const services = context.root.get('services');
  const ordered = startOrder(dependencies, services).map((key): [string, Field] => [key, services.get(key)]);
  const awaited = [...dependencies.values()].flat();
  const linked = linkedNames(context);
  const directories = new ProjectDirectories(context);
  forAll(ordered, (_, service) => {
    const { mode, replicas } = runOf(service, false);
    for (const mount of service.get('volumes').items()) directories.note(mount, mode === 'global' || replicas > 1);
  });
  const filled = new FilledClaims(context, directories);
  const discovery = new Discovery(context);
  const drafts = new Map<string, Draft>();
  const drafted = forAll(ordered, (key, service) => {
    if (!/^[\w.-]+$/.test(key)) throw service.error('a service name has only letters, digits, ".", "_" and "-"');
    const isAwaited = (condition: Condition) =>
      awaited.some((one) => one.service === key && one.condition === condition);
    const owner = drafts.get(networkOwnerOf(service, context)?.name ?? '');
    const host = owner?.host ?? owner;
    const draft = new Draft(key, service, context, runOf(service, isAwaited('service_completed_successfully')), host);
    drafts.set(key, draft);
    service.get('profiles').texts();
    const image = addImage(draft, builds);
    const membership = membershipOf(draft);
    discovery.warnIfUnserved(service, hasNeighbours(membership, context));
    draft.isExclusive = draft.pod.hostNetwork === true;
    const aliases = addNames(draft, linked.get(key) ?? [], membership);
    const reach = addPorts(draft, aliases, discovery, membership);
    for (const add of [addProgram, addEnvironment, addPrivileges, addProcessSettings, addResources, addConstraints])
      add(draft);
    addSleep(draft);
    addMounts(draft, directories, drafts);
    filled.addTo(draft);
    const unhealthySeconds = addProbes(draft, reach, isAwaited('service_healthy'));
    adviseHealthCheck(draft);
    addCommandJobs(draft);
    addHiddenWords(draft);
    if (host) checkGuest(draft, host);
    host?.guests.push(draft);
    return { draft, image, aliases, unhealthySeconds, ...membership, ...reach };
  });
  describeServices([...drafted.values()], discovery.keepsHosts);
  return [...drafted.values()];
}

type Drafted = ReturnType<typeof draftAll>[number];

function planOf(members: readonly Drafted[], draft: Draft, dependencies: Dependencies) {
  const { object, mayFinish, mustFinish, overlaps } = workloadOf(draft);
  const limits = members.flatMap(({ unhealthySeconds }) => unhealthySeconds ?? []);
  const plan: ServicePlan = {
    name: draft.key,
    workload: object,
    objects: draft.objects,
    dependencies: dependencies.get(draft.key) ?? [],
    mayFinish,
    mustFinish,
    unhealthySeconds: limits.length > 0 ? Math.max(...limits) : undefined,
    devices: draft.devices,
    urls: members.flatMap(({ urls }) => urls),
    images: members.map(({ image }) => image),
    unnamedPaths: members.flatMap((one) => one.draft.unnamedPaths),
    hasRestartPolicy: !isRestartedAnyway(draft),
  };
  return { plan, overlaps };
}

export function translate(project: Project, files: Files, options: TranslateOptions, warn: Warn): Translation {
  const root = new Field(project.model, [], warn);
  const { namespace, exposure = NEW_PROJECT } = options;
  const claims = new Claims(options.storageClass ?? DEFAULT_STORAGE_CLASS, options.claims ?? []);
  const context: Context = {
    project,
    root,
    files,
    namespace,
    claims,
    options,
    exposure,
    room: { bytes: MAX_PROJECT_BYTES },
    memoryVolumes: new Set(),
  };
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
  const builds = [...forAll(services, (key, service) => buildOf(key, service, context)).values()].flatMap(
    (build) => build ?? [],
  );
  const all = draftAll(context, dependencies, builds);
  const membersOf = (draft: Draft) => all.filter((one) => (one.draft.host ?? one.draft) === draft);
  const owners = all.filter(({ draft }) => !draft.host);
  addPolicies(
    owners.map((one) => ({
      ...one,
      open: membersOf(one.draft).flatMap(({ open }) => open),
      routed: membersOf(one.draft).flatMap(({ routed }) => routed),
    })),
    context,
  );
  checkNames(all);
  const pods = new Map(owners.map(({ draft }) => [draft.key, draft]));
  for (const draft of pods.values()) joinGuests(draft, dependencies);
  for (const draft of pods.values()) addOwners(draft);
  for (const draft of pods.values()) mountThroughAllowedPaths(draft);
  const homes = place([...pods.values()], context);
  const between = podDependencies(
    all.map(({ draft }) => draft),
    dependencies,
  );
  const ordered = startOrder(between, root.get('services')).map((key): [string, Field] => [
    key,
    root.get('services').get(key),
  ]);
  const planned = [
    ...forAll(ordered, (key) => {
      const draft = pods.get(key);
      return draft ? [planOf(membersOf(draft), draft, between)] : [];
    }).values(),
  ].flat();
  const plans = separated(
    planned.map(({ plan }) => plan),
    context,
  );
  warnOfDroppedClaims(
    context,
    plans.map(({ workload }) => workload),
  );
  skipUnused(root);
  refuse(reportLeftovers(root));

  const overlapping = new Set(planned.filter(({ overlaps }) => overlaps).map(({ plan }) => plan.name));
  return {
    claims: claims.plans(namespace, project.name, overlapping),
    services: plans,
    builds,
    homes,
    networks: sharedNetworksOf(all, context),
  };
}
