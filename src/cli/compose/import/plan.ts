/**
 * Decides which directories of this machine go where in a project's claims. Pure.
 *
 * A service is to find at each path what its Docker container had there. Without a container, the name of a volume or
 * the path of a directory decides.
 */
import { posix } from 'node:path';
import type { KubeObject } from '../../../api/object.js';
import type { Files } from '../../../compose/files.js';
import type { Project } from '../../../compose/read/project.js';
import { child, entriesOf, textAt } from '../../../compose/read/tree.js';
import { pathBelow } from '../../../compose/translate/attach.js';
import type { ClaimPlan } from '../../../compose/translate/claims.js';
import { DIRECTORY_ANNOTATION, objectName } from '../../../compose/translate/names.js';
import { isForFiles } from '../../../compose/translate/project-directories.js';
import type { Translation } from '../../../compose/translate/translate.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import { containersOf, templateOf } from '../../../compose/deploy/plans/changes.js';
import {
  isOneOff,
  nameOf,
  projectOf,
  replicaOf,
  serviceNameOf,
  type DockerContainer,
  type DockerMount,
  type DockerVolume,
} from './docker.js';

export interface Survey {
  readonly project: Project;
  readonly translation: Translation;
  readonly containers: readonly DockerContainer[];
  readonly volumes: readonly DockerVolume[];
  readonly files: Pick<Files, 'stat'> & { isEmpty(directory: string): boolean };
}

interface Source {
  /** A path without symbolic links. */
  readonly directory: string;
  readonly shown: string;
}

/** One directory of this machine, and its place in a claim. */
export interface Part extends Source {
  /** Empty for the claim's root. */
  readonly path: string;
  /** Directories below this one that the services see from elsewhere, and whose contents are not copied. */
  readonly hidden: readonly string[];
}

export interface ClaimImport {
  readonly name: string;
  readonly plan: ClaimPlan;
  /** Each part comes before those inside it. */
  readonly parts: readonly Part[];
}

export interface ImportPlan {
  readonly claims: readonly ClaimImport[];
  /** What has no source, and what stays behind. */
  readonly warnings: readonly string[];
  /** Whether a service may start without data that it had in Docker. The warnings say which. */
  readonly mayLackData: boolean;
  /** Warnings about the paths of machines, which are not imported. */
  readonly hostPaths: readonly string[];
}

/** A place in a claim that something should be copied to. */
interface Wish {
  readonly claim: string;
  readonly path: string;
  readonly source: Source | undefined;
  /** The warning if no wish for this place has a source. */
  readonly lack: string;
  /** A project directory that does not exist cannot have been mistaken for another. */
  readonly isDirectory?: true;
}

const refusal = (text: string) => new CliError(printable(text));
const isWithin = (outer: string, path: string) => outer === path || pathBelow(outer, path) !== undefined;
const isOwn = (project: string, { Config }: DockerContainer) => projectOf(Config.Labels) === project;

function directorySource({ files }: Survey, path: string, shown: string): Source | undefined {
  const facts = files.stat(path);
  return facts?.kind === 'directory' ? { directory: facts.realPath, shown } : undefined;
}

const isPlain = ({ Driver, Options }: DockerVolume) => Driver === 'local' && !Options?.['device'];

function volumeSource(survey: Survey, name: string | undefined, shown = `the Docker volume ${name}`) {
  const volume = survey.volumes.find(({ Name }) => Name === name);
  if (!volume) return undefined;
  // The files of such a volume are not at its mount point while no container uses it.
  if (!isPlain(volume)) throw refusal(`${shown} has a driver or a device of its own, so its files cannot be imported`);
  const source = directorySource(survey, volume.Mountpoint, shown);
  if (!source) throw refusal(`${shown} should be at ${volume.Mountpoint}, but this machine has no such directory`);
  return source;
}

function mountText(container: DockerContainer, { Type, Name = '', Source, Destination }: DockerMount): string {
  if (Type === 'bind') return Source;
  return /^[0-9a-f]{64}$/.test(Name)
    ? `the volume at ${Destination} of ${nameOf(container)}`
    : `the Docker volume ${Name}`;
}

function mountedSource(survey: Survey, container: DockerContainer | undefined, path: string): Source | undefined {
  const mount = container?.Mounts.find(({ Destination }) => posix.resolve(Destination) === posix.resolve(path));
  if (!container || !mount) return undefined;
  if (mount.Type === 'bind') return directorySource(survey, mount.Source, mount.Source);
  return volumeSource(survey, mount.Name, mountText(container, mount));
}

function wishesByName(survey: Survey): Wish[] {
  const { project, translation } = survey;
  const volumes = new Map(
    Array.from(entriesOf(child(project.model, 'volumes'), 'volumes'), ([key, volume]) => {
      const name = textAt(volume, 'name');
      return [objectName(name || key), name || `${project.name}_${key}`];
    }),
  );
  return translation.claims.flatMap(({ object: { metadata } }): Wish[] => {
    const claim = metadata.name ?? '';
    const [directory, volume] = [metadata.annotations?.[DIRECTORY_ANNOTATION], volumes.get(claim)];
    const lack = (what: string) => `${what} does not exist, so the volume ${claim} starts empty`;
    if (directory !== undefined) {
      if (isForFiles(project.directory, directory, claim)) return [];
      const source = directorySource(survey, posix.resolve(project.directory, directory), directory);
      return [{ claim, path: '', source, lack: lack(directory), isDirectory: true }];
    }
    if (volume === undefined) return [];
    return [{ claim, path: '', source: volumeSource(survey, volume), lack: lack(`the Docker volume ${volume}`) }];
  });
}

/** The mounts of a workload that are in claims. */
function claimMounts(workload: KubeObject) {
  const volumes = templateOf(workload)?.spec?.volumes ?? [];
  return containersOf(workload).flatMap(({ name: service, volumeMounts = [] }) =>
    volumeMounts.flatMap((mount) => {
      const claim = volumes.find(({ name }) => name === mount.name)?.persistentVolumeClaim?.claimName;
      return claim === undefined ? [] : [{ ...mount, service, claim }];
    }),
  );
}

function wishesByContainer(survey: Survey): Wish[] {
  return survey.translation.services.flatMap(({ workload, unnamedPaths }) => {
    const { replicas = 1 } = workload.spec as { replicas?: number };
    return claimMounts(workload).flatMap(({ service, claim, mountPath, subPath = '', subPathExpr }) => {
      // Any other directory of a claim comes with the claim's root.
      if ((subPath || subPathExpr) && !unnamedPaths.includes(mountPath)) return [];
      const containers = survey.containers
        .filter(
          (one) => isOwn(survey.project.name, one) && !isOneOff(one) && objectName(serviceNameOf(one)) === service,
        )
        .toSorted((a, b) => replicaOf(a) - replicaOf(b));
      return Array.from({ length: Math.max(replicas, 1) }, (_, index) => ({
        claim,
        path: subPathExpr?.replace(/^[^/]*/, String(index)) ?? subPath,
        source: mountedSource(survey, containers[index], mountPath),
        lack:
          `no Docker container of ${service}${replicas > 1 ? ` (replica ${index + 1})` : ''} has a volume at ${mountPath}, ` +
          'so nothing is imported for it; docker compose down leaves anonymous volumes without an owner',
      }));
    });
  });
}

/** The one source of a place. An empty directory gives way to one with files. */
function choose({ files }: Survey, claim: string, wishes: readonly Wish[]): Source | undefined {
  const all = wishes.flatMap(({ source }) => source ?? []);
  const sources = all.filter((one, at) => all.findIndex(({ directory }) => directory === one.directory) === at);
  const [first = sources[0], second] = sources.filter(({ directory }) => !files.isEmpty(directory));
  if (!first || !second) return first;
  const advice = wishes[0]?.path
    ? 'list that path in the volumes of each service, to keep them apart'
    : 'change the Compose file so that it names the one that you want';
  throw refusal(
    `both ${first.shown} and ${second.shown} have files for the same place in the volume ${claim}; ${advice}`,
  );
}

function partsOf(survey: Survey, claim: string, wishes: readonly Wish[], unmet: Wish[]): Omit<Part, 'hidden'>[] {
  return [...new Set(wishes.map(({ path }) => path))].sort().flatMap((path) => {
    const own = wishes.filter((wish) => wish.path === path);
    const source = choose(survey, claim, own);
    if (!source) unmet.push(...own.slice(0, 1));
    return source ? [{ ...source, path }] : [];
  });
}

/** Data of the project in Docker that no claim gets. A path of the machine stays where it is on purpose. */
function leftovers(survey: Survey, copied: readonly string[]): string[] {
  const { project, containers, volumes, files, translation } = survey;
  const hostPaths = translation.homes.flatMap(({ paths }) => paths);
  const left = new Map<string, string>();
  const note = (path: string | undefined, shown: string) => {
    const directory = path && directorySource(survey, path, shown)?.directory;
    if (directory && !copied.some((one) => isWithin(one, directory)) && !files.isEmpty(directory))
      left.set(directory, shown);
  };
  for (const volume of volumes.filter(({ Labels }) => projectOf(Labels) === project.name))
    note(volume.Mountpoint, `the Docker volume ${volume.Name}`);
  for (const container of containers.filter((one) => isOwn(project.name, one) && !isOneOff(one))) {
    for (const mount of container.Mounts) {
      const isData = mount.Type === 'volume' || (mount.RW && !/^\/(dev|proc|sys)(\/|$)/.test(mount.Source));
      if (isData && !hostPaths.includes(mount.Source)) note(mount.Source, mountText(container, mount));
    }
  }
  return Array.from(
    left.values(),
    (shown) => `${shown} has files, but no volume of the enabled services stands for it; it is not imported`,
  );
}

const hostPathWarnings = ({ homes }: Translation) =>
  homes.flatMap(({ service, paths, nodes }) =>
    paths.map(
      (path) =>
        `${path} is not imported: ${service} uses that path on ${nodes.join(', ')}; if that is another machine, copy it yourself`,
    ),
  );

/** Returns the place of `inner` in `outer`, over which its claim is mounted. Mounts follow the paths as written. */
function placeInside(outer: ClaimPlan, part: Source, inner: ClaimPlan, root: Source): string | undefined {
  if (!isWithin(part.directory, root.directory)) return undefined;
  const place = pathBelow(part.directory, root.directory);
  if (place === posix.relative(outer.origin, inner.origin)) return place;
  throw refusal(
    `${outer.origin} and ${inner.origin} share files through a symbolic link, but would become two volumes; mount the link's target instead`,
  );
}

/** Throws if the data of a claim is ambiguous or cannot be read. */
export function planImport(survey: Survey): ImportPlan {
  const wishes = [...wishesByName(survey), ...wishesByContainer(survey)];
  const unmet: Wish[] = [];
  const warnings: string[] = [];
  const placed = survey.translation.claims.map((plan) => {
    const name = plan.object.metadata.name ?? '';
    const own = wishes.filter(({ claim }) => claim === name);
    return { name, plan, parts: partsOf(survey, name, own, unmet) };
  });
  const copied = placed.flatMap(({ parts }) => parts.map(({ directory }) => directory));
  const claims = placed.map((claim) => {
    const parts = claim.parts.map((part): Part => {
      const inner = claim.parts.flatMap(
        ({ path }) => pathBelow(posix.join('/', part.path), posix.join('/', path)) ?? [],
      );
      for (const path of inner) {
        const below = directorySource(survey, posix.join(part.directory, path), '')?.directory;
        if (below && !copied.includes(below) && !survey.files.isEmpty(below))
          warnings.push(
            `${part.shown} has files in ${path} that another volume hides in Docker; they are not imported`,
          );
      }
      // A directory with a claim of its own is mounted over its place in this one.
      const separate = placed
        .filter(({ plan }) => plan !== claim.plan && plan.origin.startsWith('./') && claim.plan.origin.startsWith('./'))
        .flatMap(({ plan, parts: [root] }) => (root?.path === '' && placeInside(claim.plan, part, plan, root)) || []);
      return { ...part, hidden: [...new Set([...inner, ...separate])] };
    });
    return { ...claim, parts };
  });
  const left = leftovers(survey, copied);
  return {
    claims: claims.filter(({ parts }) => parts.length > 0),
    warnings: [...unmet.map(({ lack }) => lack), ...warnings, ...left],
    hostPaths: hostPathWarnings(survey.translation),
    mayLackData: left.length > 0 || unmet.some(({ isDirectory }) => !isDirectory),
  };
}

/**
 * Why the copy cannot be made now, with the commands that help. Every container of the project must be stopped, because
 * it may also hold a port or a path of the machine that its pod needs. Containers that mount a directory around the
 * sources, as backup tools do, are left to the check for changed files.
 */
export function writersText(
  project: string,
  containers: readonly DockerContainer[],
  directories: readonly string[],
  files: Pick<Files, 'stat'>,
): string | undefined {
  const writes = ({ RW, Source }: DockerMount) =>
    RW && Source !== '' && directories.some((one) => isWithin(one, files.stat(Source)?.realPath ?? Source));
  const running = containers.filter((one) => one.State.Running && (isOwn(project, one) || one.Mounts.some(writes)));
  if (running.length === 0) return undefined;
  const others = running.filter((one) => !isOwn(project, one) || isOneOff(one));
  const described = running.map((one) => {
    const bindings = Object.values(one.HostConfig.PortBindings ?? {}).flatMap((list) => list ?? []);
    const ports = [...new Set(bindings.map(({ HostPort }) => HostPort).filter(Boolean))];
    return ports.length > 0 ? `${nameOf(one)} (holds port ${ports.join(', ')})` : nameOf(one);
  });
  return [
    `a copy of files that are being written would be corrupt, and these containers are running: ${described.join(', ')}`,
    'Stop them, and run skein up --import again:',
    ...(others.length < running.length ? [`    docker compose -p ${project} stop`] : []),
    ...(others.length > 0 ? [`    docker stop ${others.map(nameOf).join(' ')}`] : []),
  ]
    .map(printable)
    .join('\n');
}
