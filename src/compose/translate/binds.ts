/** Bind mounts: of a path of the machine, of a copy of the project's files, or of the claim of a project path. */
import { posix } from 'node:path';
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import { COPIED_VOLUMES } from '../../api/skein/docker-annotations.js';
import { isWindowsPath, nativePath } from '../windows-paths.js';
import { attach, isMounted, type Placement } from './attach.js';
import { present, type Context, type Draft } from './draft.js';
import type { Field } from './field.js';
import { shortHash } from './names.js';
import { noteFileOwners, noteOwner } from './owners.js';
import { isOutside, placeOf, readableSkeleton, type Location, type ProjectDirectories } from './project-directories.js';
import { projectedFiles, readContent, readDirectory, type ProjectFile } from './project-files.js';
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
  const isWanted = options.get('backup').flag();
  if (isWanted && readOnly) options.get('backup').warnOfData('has no effect on a read-only mount');
  else if (isWanted !== undefined && !readOnly)
    draft.annotate(isWanted ? BACKUP_ANNOTATION.hostPaths : BACKUP_ANNOTATION.skipHostPaths, volume);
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

/** A runtime cannot make a mount point in a read-only volume. */
function mountPointOf({ files }: Context, path: string, { root, base }: Location): ProjectFile {
  const isFile = base !== '' && files.stat(root)?.kind === 'file';
  return { path: posix.join(posix.relative(path, root), isFile ? '' : '.keep'), content: Buffer.alloc(0), mode: 0o644 };
}

function copiedMount(draft: Draft, mount: Field, directories: ProjectDirectories, placement: Placement): void {
  const { context } = draft;
  const path = mount.get('source').required();
  const facts = context.files.stat(path);
  const isFile = facts !== undefined && facts.kind !== 'directory';
  const name = posix.basename(path);
  const inner = directories.volumesBelow(path);
  const files = isFile
    ? [{ path: name, content: readContent(context, path, mount), mode: facts.mode }]
    : [
        ...readDirectory(
          context,
          path,
          mount,
          inner.map(({ root }) => root),
        ),
        ...inner.map((one) => mountPointOf(context, path, one)),
      ];
  const shown = directories.shown(path);
  if (!placement.readOnly)
    mount.warn(
      `${shown} is read-only, because the service has several replicas; to share what they write, use a named volume`,
    );
  const outer = directories.around(path);
  if (outer)
    mount.warn(`${shown} is copied from this machine, and is not part of the volume ${directories.shown(outer.root)}`);
  const source = projectedFiles(draft, files, true);
  const volume = attach(draft, source, {
    ...placement,
    readOnly: true,
    ...present({ subPath: isFile ? name : undefined }),
  });
  draft.annotate(COPIED_VOLUMES, volume);
  noteFileOwners(draft, volume, isFile ? posix.dirname(path) : path, files);
}

function attachLocation(draft: Draft, origin: string, location: Location, placement: Placement, options?: Field): void {
  const { claimName } = location;
  draft.context.claims.use(claimName, origin, draft.key, options);
  noteOwner(draft.context, location);
  const subPath = placeOf(location) || undefined;
  attach(draft, { persistentVolumeClaim: { claimName } }, { ...placement, ...present({ subPath }) });
}

export function bindMount(draft: Draft, mount: Field, directories: ProjectDirectories, placement: Placement): void {
  const { context } = draft;
  const path = mount.get('source').required();
  const mustExist = mount.get('bind').get('create_host_path').flag() === false;
  if (isOutside(context, mount)) return hostMount(draft, mount, path, placement);
  const facts = context.files.stat(path);
  if (mustExist && !facts) throw mount.error(`${path} does not exist`);
  const location = directories.locate(path);
  // The node labels a project's files for their pod.
  if (!location || location.base) mount.get('bind').get('selinux').text();
  // A claim is on one machine at a time.
  const isEverywhere = location?.base && draft.run.mode === 'global' && !mount.get('x-skein').isSet;
  if (!location || isEverywhere) return copiedMount(draft, mount, directories, placement);
  const { root, claimName, subPath, base } = location;
  const options = mount.get('x-skein');
  const isNew = !context.claims.existing.has(claimName);
  const hidden = subPath ? undefined : directories.unrecordedBelow(path);
  if (hidden !== undefined) {
    const text =
      `the claim ${hidden} may be that of a directory inside ${directories.shown(path)}, and would not show there; ` +
      'run up once with that directory mounted too, or delete the claim';
    if (isNew) throw mount.error(text);
    mount.warnOfData(text);
  }
  if (subPath) {
    context.claims.directoriesOf(claimName).add(subPath);
    if (options.isSet) options.warnOfData(`has no effect: the directory is in the volume ${directories.shown(root)}`);
    options.skip();
  } else if (isNew && !options.isSet && base) {
    if (!placement.readOnly)
      mount.warn(
        `${directories.shown(path)} is writable, so it is kept in the volume ${claimName}; add :ro if the service only reads it`,
      );
  } else if (isNew && !options.isSet && !(facts && context.options.importsDirectories)) {
    mount.warn(
      `${directories.shown(path)} ${facts ? 'is empty' : 'does not exist'}, so it becomes the volume ${claimName}; ` +
        'to exchange files with this machine, mount a path outside the project',
    );
  }
  warnOfSharedDirectory(context, mount, root, claimName);
  warnOfOtherDirectory(context, mount, claimName);
  attachLocation(draft, directories.shown(root), location, placement, subPath ? undefined : options);
}

/** The kubelet makes the directory of a subPath, so a mount at an unused place creates it. */
const asideOf = (mountPath: string): Placement => ({ mountPath: `/.skein/${shortHash(mountPath)}`, readOnly: true });

/** Gives the volume of a project directory without files the empty directories of that one. */
export function addEmptyDirectories(
  draft: Draft,
  mount: Field,
  directories: ProjectDirectories,
  placement: Placement,
): void {
  const path = mount.get('source').required();
  const location = isOutside(draft.context, mount) ? undefined : directories.locate(path);
  if (!location) return;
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
    if (!outer && directories.mountsOf(inner.root).length === 0)
      mount.warn(`${directories.shown(inner.root)} is still the volume ${inner.claimName}, and is not copied`);
    if (!outer) continue;
    const innerName = directories.shown(inner.root);
    const outerName = directories.shown(outer.root);
    mount.warn(
      `${innerName} is a volume of its own, mounted over that place in ${outerName}; files cannot be renamed or hard-linked between the two`,
    );
    // A runtime cannot make a mount point in a read-only mount.
    if (placement.readOnly) attachLocation(draft, outerName, outer, asideOf(mountPath));
  }
}
