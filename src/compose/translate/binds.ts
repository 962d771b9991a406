/**
 * Bind mounts. A path outside the project is one of the machine. Project files are copied, and a project directory
 * without files becomes a volume. Directories that contain each other do so in the containers too.
 */
import { posix } from 'node:path';
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import { COPIED_VOLUMES, DIRECTORY_MARK } from '../../api/skein/docker-annotations.js';
import { isRecord } from '../../base/is-record.js';
import { RELATIVE } from '../read/long-forms.js';
import { isWindowsPath, nativePath } from '../windows-paths.js';
import { attach, isMounted, pathBelow, type Placement } from './attach.js';
import { present, type Context, type Draft } from './draft.js';
import type { Field } from './field.js';
import { DIRECTORY_ANNOTATION, objectName, shortHash } from './names.js';
import { noteFileOwners, noteOwner } from './owners.js';
import {
  getsEmptyDirectories,
  projectedFiles,
  readContent,
  readDirectory,
  skeletonOf,
  type ProjectFile,
} from './project-files.js';
import { warnOfOtherDirectory, warnOfSharedDirectory } from './sharing.js';

/** Empty directories are made only while a service has fewer mounts than this, because each takes one. */
const SPARE_MOUNTS = 40;

/** Paths that every machine has, and that hold no user data. */
const SYSTEM_PATH =
  /^\/(etc\/(localtime|timezone)$|(proc|sys|dev|lib\/modules|usr\/share\/zoneinfo)(\/|$))|\/docker\.sock$/;

export const mayHoldData = (hostPath: string): boolean => !SYSTEM_PATH.test(hostPath);

export function noteHostPath(draft: Draft, path: string, mount: Field): void {
  if (mayHoldData(path)) draft.hostPaths.set(posix.resolve(path), mount);
}

/** `options` is the `x-skein` of a mount or volume whose files are in a path of the machine. */
export function noteBackup(draft: Draft, volume: string, options: Field, { readOnly }: Placement): void {
  if (!options.get('backup').flag()) return;
  if (readOnly) options.get('backup').warnOfData('has no effect on a read-only mount');
  else draft.annotate(BACKUP_ANNOTATION.hostPaths, volume);
}

function hostMount(draft: Draft, mount: Field, path: string, placement: Placement): void {
  if (isWindowsPath(path))
    throw mount.error(`${nativePath(path)} is outside the project, and no node has it; move it into the project`);
  const propagation = mount.get('bind').get('propagation').text()?.replace(/^r/, '');
  const mountPropagation =
    propagation === 'shared' ? 'Bidirectional' : propagation === 'slave' ? 'HostToContainer' : undefined;
  noteHostPath(draft, path, mount);
  if (/^\/var\/lib\/docker\/volumes(\/|$)/.test(path))
    mount.warnOfData("skein's volumes are not in Docker's directory, so a backup of it lacks their data");
  const name = attach(draft, { hostPath: { path } }, { ...placement, ...present({ mountPropagation }) });
  noteBackup(draft, name, mount.get('x-skein'), placement);
}

const isOutside = ({ project }: Context, mount: Field) =>
  !mount.get(RELATIVE).flag() &&
  `${posix.relative(project.directory, mount.get('source').required())}/`.startsWith('../');

/** The volume that has a project directory. */
interface Location {
  /** The directory that the claim represents. */
  readonly root: string;
  readonly claimName: string;
  readonly subPath?: string;
}

export class ProjectDirectories {
  /** The project paths that services mount, each with whether a mount asks for a volume. */
  private readonly mounted = new Map<string, boolean>();
  private readonly written = new Set<string>();
  private readonly locations = new Map<string, Location | undefined>();

  constructor(private readonly context: Context) {}

  /** Call this for the mounts of all services before any is translated. */
  note(mount: Field): void {
    if (mount.get('type').text() !== 'bind' || isOutside(this.context, mount)) return;
    const path = mount.get('source').required();
    this.mounted.set(path, this.mounted.get(path) === true || mount.get('x-skein').isSet);
    if (!mount.get('read_only').flag()) this.written.add(path);
  }

  shown(path: string): string {
    return `./${posix.relative(this.context.project.directory, path)}`;
  }

  /** Undefined for what is copied. */
  locate(path: string): Location | undefined {
    if (!this.locations.has(path)) this.locations.set(path, this.find(path));
    return this.locations.get(path);
  }

  /** The directories inside `path` that have a claim of their own, whether they are mounted now or were before. */
  volumesBelow(path: string): Location[] {
    const earlier = [...this.context.claims.withData].flatMap(([name, { metadata }]) => {
      const root = posix.resolve(this.context.project.directory, metadata.annotations?.[DIRECTORY_ANNOTATION] ?? '');
      return this.own(root).claimName === name ? [root] : [];
    });
    const known = new Set([...this.mounted.keys(), ...earlier]);
    const inside = [...known].filter((other) => pathBelow(path, other) !== undefined).sort();
    return inside.flatMap((other) => this.locate(other) ?? []).filter(({ root, subPath }) => !subPath && root !== path);
  }

  /** Whether the path has files by now that are meant for the containers, and not data that they wrote or imported. */
  hasLateFiles(path: string): boolean {
    const kind = this.context.files.stat(path)?.kind;
    if (kind !== 'directory') return kind !== undefined;
    if (this.written.has(path) || this.mounted.get(path) === true || this.around(path)) return false;
    return readableSkeleton(this.context, path) === undefined;
  }

  isMounted(path: string): boolean {
    return this.mounted.has(path);
  }

  /**
   * An unused claim that may belong to a directory inside `path`. 400d1ee9 recorded no directory, so only the claim's
   * name indicates it.
   */
  unrecordedBelow(path: string): string | undefined {
    const prefix = `${objectName(posix.relative(this.context.project.directory, path))}-`.slice(0, 31);
    return [...this.context.claims.withData].find(
      ([name, { metadata }]) =>
        metadata.annotations?.[DIRECTORY_ANNOTATION] === undefined &&
        /-[0-9a-f]{10}$/.test(name) &&
        name.slice(0, -11).startsWith(prefix) &&
        [...this.mounted.keys()].every((other) => this.own(other).claimName !== name),
    )?.[0];
  }

  /** The nearest volume around `path`, whether it is mounted now or was before. */
  around(path: string): Required<Location> | undefined {
    const parent = posix.dirname(path);
    if (parent === path) return undefined;
    const isKnown = this.mounted.has(parent) || this.context.claims.existing.has(this.own(parent).claimName);
    const outer = (isKnown ? this.locate(parent) : undefined) ?? this.around(parent);
    return outer && { ...outer, subPath: posix.relative(outer.root, path) };
  }

  private own(root: string): Location {
    const relative = posix.relative(this.context.project.directory, root);
    return { root, claimName: `${objectName(relative).slice(0, 31)}-${shortHash(relative)}` };
  }

  /**
   * Once a directory is in a volume it stays in that one: files or mounts that appear later must not replace its data.
   */
  private find(path: string): Location | undefined {
    const { claims, files } = this.context;
    const own = this.own(path);
    const outer = this.around(path);
    if (claims.existing.has(own.claimName)) return own;
    for (let inner = outer; inner; inner = this.around(inner.root)) {
      const subPath = posix.relative(inner.root, path);
      if (claims.directoriesOf(inner.claimName).has(subPath)) return { ...inner, subPath };
    }
    if (this.mounted.get(path)) return own;
    const kind = files.stat(path)?.kind;
    const isImported = kind === 'directory' && this.context.options.importsDirectories === true;
    if (isImported && (outer || this.written.has(path))) return outer ?? own;
    if (kind !== undefined && (kind !== 'directory' || !skeletonOf(this.context, path))) return undefined;
    return outer ?? own;
  }
}

const isPrivate = ({ path, mode }: ProjectFile) => (mode & 0o004) === 0 || /(^|\/)\.env|\.(env|key|pem)$/.test(path);

function copiedMount(draft: Draft, mount: Field, directories: ProjectDirectories, placement: Placement): void {
  const { context } = draft;
  const path = mount.get('source').required();
  // The node labels the copy for its pod.
  mount.get('bind').get('selinux').text();
  const facts = context.files.stat(path);
  const isFile = facts !== undefined && facts.kind !== 'directory';
  const name = posix.basename(path);
  const inner = directories.volumesBelow(path).map(({ root }) => root);
  // A runtime cannot make a mount point in a read-only volume.
  const mountPoints = inner.map((root) => ({
    path: `${posix.relative(path, root)}/.keep`,
    content: Buffer.alloc(0),
    mode: 0o644,
  }));
  const files = isFile
    ? [{ path: name, content: readContent(context, path, mount), mode: facts.mode }]
    : [...readDirectory(context, path, mount, inner), ...mountPoints];
  const shown = directories.shown(path);
  if (!placement.readOnly) {
    mount.warnOfData(
      `each pod gets a copy of ${shown} and loses its changes when it is replaced; add :ro, or use a named volume for data`,
    );
  }
  const outer = directories.around(path);
  if (outer)
    mount.warnOfData(
      `${shown} is copied from this machine, and is not part of the volume ${directories.shown(outer.root)}`,
    );
  const copied = getsEmptyDirectories(draft)
    ? files
    : files.filter((one) => posix.basename(one.path) !== DIRECTORY_MARK);
  if (copied.length < files.length) mount.warn('the copy gets empty directories and their modes only after skein down');
  const source = projectedFiles(draft, copied, files.some(isPrivate), placement.readOnly === true);
  const volume = attach(draft, source, { ...placement, ...present({ subPath: isFile ? name : undefined }) });
  draft.annotate(COPIED_VOLUMES, volume);
  noteFileOwners(draft, volume, isFile ? posix.dirname(path) : path, copied);
}

function attachLocation(draft: Draft, origin: string, location: Location, placement: Placement, options?: Field): void {
  const { claimName, subPath } = location;
  draft.context.claims.use(claimName, origin, draft.key, options);
  noteOwner(draft.context, claimName, location.root, subPath);
  attach(draft, { persistentVolumeClaim: { claimName } }, { ...placement, ...present({ subPath }) });
}

/** A file in Git is never data that a container wrote, so it was meant to arrive. */
function warnOfCommittedFiles(context: Context, mount: Field, directories: ProjectDirectories, claim: string): void {
  const path = mount.get('source').required();
  const kind = context.files.stat(path)?.kind;
  if (kind === undefined || (kind === 'directory' && skeletonOf(context, path))) return;
  mount.warnOfData(
    `what Git has at ${directories.shown(path)} does not arrive, because the volume ${claim} is mounted in its place; ` +
      'move those files to another directory, and mount that with :ro',
  );
}

export function bindMount(draft: Draft, mount: Field, directories: ProjectDirectories, placement: Placement): void {
  const { context } = draft;
  const path = mount.get('source').required();
  const mustExist = mount.get('bind').get('create_host_path').flag() === false;
  if (isOutside(context, mount)) return hostMount(draft, mount, path, placement);
  const facts = context.files.stat(path);
  if (mustExist && !facts) throw mount.error(`${path} does not exist`);
  const location = directories.locate(path);
  if (!location) return copiedMount(draft, mount, directories, placement);
  const { root, claimName, subPath } = location;
  const options = mount.get('x-skein');
  const hidden = subPath ? undefined : directories.unrecordedBelow(path);
  if (hidden !== undefined) {
    const text =
      `the claim ${hidden} may be that of a directory inside ${directories.shown(path)}, and would not show there; ` +
      'run up once with that directory mounted too, or delete the claim';
    if (!context.claims.existing.has(claimName)) throw mount.error(text);
    mount.warnOfData(text);
  }
  if (subPath) {
    context.claims.directoriesOf(claimName).add(subPath);
    if (options.isSet) options.warnOfData(`has no effect: the directory is in the volume ${directories.shown(root)}`);
    options.skip();
  } else if (
    !context.claims.existing.has(claimName) &&
    !options.isSet &&
    !(facts && context.options.importsDirectories)
  ) {
    mount.warnOfData(
      `${directories.shown(path)} ${facts ? 'is empty' : 'does not exist'}, so it becomes the volume ${claimName}; ` +
        'to exchange files with this machine, mount a path outside the project',
    );
  }
  if (context.project.commit) warnOfCommittedFiles(context, mount, directories, claimName);
  else if (!subPath && context.claims.existing.has(claimName) && directories.hasLateFiles(path))
    mount.warnOfData(
      `${directories.shown(path)} is not mounted, because it was missing or empty before and became the volume ${claimName}; ` +
        `to use it instead, run skein down, skein delete pvc ${claimName} -n ${context.namespace}, and skein up`,
    );
  warnOfSharedDirectory(context, mount, root, claimName);
  warnOfOtherDirectory(context, mount, claimName);
  attachLocation(draft, directories.shown(root), location, placement, subPath ? undefined : options);
}

/** The kubelet makes the directory of a subPath, so a mount at an unused place creates it. */
const asideOf = (mountPath: string): Placement => ({ mountPath: `/.skein/${shortHash(mountPath)}`, readOnly: true });

/** Undefined for a directory with files. */
function readableSkeleton(context: Context, path: string): string[] | undefined {
  try {
    return context.files.stat(path)?.kind === 'directory' ? skeletonOf(context, path) : [];
  } catch (error) {
    // An imported directory often belongs to a container's user, and the volume has all that is in it.
    if (isRecord(error) && error['code'] === 'EACCES') return [];
    throw error;
  }
}

/** Gives the volume of a project directory without files the empty directories of that one. */
export function addEmptyDirectories(
  draft: Draft,
  mount: Field,
  directories: ProjectDirectories,
  placement: Placement,
): void {
  const path = mount.get('source').required();
  const location = isOutside(draft.context, mount) ? undefined : directories.locate(path);
  if (!location || !getsEmptyDirectories(draft)) return;
  for (const leaf of readableSkeleton(draft.context, path) ?? []) {
    const inner = directories.around(leaf);
    if (inner?.claimName !== location.claimName) continue;
    const aside = asideOf(posix.join(placement.mountPath, posix.relative(path, leaf)));
    if (isMounted(draft, aside.mountPath)) continue;
    if (Number(draft.container.volumeMounts?.length) >= SPARE_MOUNTS)
      return mount.warn(`the volume lacks ${directories.shown(leaf)} and the empty directories after it`);
    attachLocation(draft, directories.shown(inner.root), inner, aside);
  }
}

/**
 * Mounts the volumes of the directories inside a mounted one at their places, unless the service mounts something else
 * there.
 */
export function addInnerVolumes(
  draft: Draft,
  mount: Field,
  directories: ProjectDirectories,
  placement: Placement,
): void {
  if (isOutside(draft.context, mount)) return;
  const path = mount.get('source').required();
  for (const inner of directories.volumesBelow(path)) {
    const mountPath = posix.join(placement.mountPath, posix.relative(path, inner.root));
    if (isMounted(draft, mountPath)) continue;
    attachLocation(draft, directories.shown(inner.root), inner, { ...placement, mountPath });
    const outer = directories.around(inner.root);
    if (!outer && !directories.isMounted(inner.root))
      mount.warnOfData(`${directories.shown(inner.root)} is still the volume ${inner.claimName}, and is not copied`);
    if (!outer) continue;
    const innerName = directories.shown(inner.root);
    const outerName = directories.shown(outer.root);
    mount.warnOfData(
      `${innerName} is a volume of its own, mounted over that place in ${outerName}; files cannot be renamed or hard-linked between the two`,
    );
    // A runtime cannot make a mount point in a read-only mount.
    if (placement.readOnly) attachLocation(draft, outerName, outer, asideOf(mountPath));
  }
}
