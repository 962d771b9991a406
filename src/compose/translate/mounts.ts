/** `volumes`, `tmpfs`, `shm_size`, `secrets` and `configs` of a service as volumes of its pod. */
import { posix } from 'node:path';
import { COPIED_VOLUMES, DOCKER_SOCKET, FILLED_VOLUMES, isTmpfsOption } from '../../api/skein/docker-annotations.js';
import { quote } from '../problems.js';
import { variableOf } from '../read/project.js';
import { attach, isMounted, type Placement, type Source } from './attach.js';
import { addEmptyDirectories, addInnerVolumes, bindMount, noteBackup, noteHostPath } from './binds.js';
import { donorsOf, mayStart } from './dependencies.js';
import { addStandIn, isSocketMount, socketMountsOf } from './docker-socket.js';
import { definitionOf, present, type Context, type Draft } from './draft.js';
import { bytesOf, type Field } from './field.js';
import { objectName } from './names.js';
import { noteGrantOwner } from './owners.js';
import type { ProjectDirectories } from './project-directories.js';
import { needsParts, projectedFiles, readContent } from './project-files.js';
import { warnOfSharedMemory, warnOfSharedVolume } from './sharing.js';
import { addTmpfs, addTmpfsMount, attachTmpfs, memory, noteTmpfsOptions, optionIn, warnOfOptions } from './tmpfs.js';
import { addImageVolumes, attachAnonymous } from './unnamed-volumes.js';

const flagsOf = (options: Field) => (options.get('o').text() ?? '').split(',').filter((one) => one !== '');

/** What the `local` driver mounts by its options. */
function driverSource(draft: Draft, options: Field): Source {
  const type = options.get('type').text();
  const device = options.get('device').required();
  const flags = flagsOf(options);
  const others = flags.filter((one) => !/^(r?bind$|r[ow]$|defaults$|addr=|size=)/.test(one));
  warnOfOptions(options.get('o'), type === 'tmpfs' ? others.filter((one) => !isTmpfsOption(one)) : others);
  if (type === 'tmpfs') return memory(bytesOf(optionIn(flags, 'size') ?? ''));
  if (flags.some((one) => /^r?bind$/.test(one)) && device.startsWith('/')) {
    noteHostPath(draft, device, options);
    return { hostPath: { path: device } };
  }
  const colon = device.indexOf(':/');
  const server = optionIn(flags, 'addr') ?? device.slice(0, Math.max(colon, 0));
  if (type?.startsWith('nfs') && server) return { nfs: { server, path: device.slice(colon + 1) } };
  throw options.error('only NFS, tmpfs and binds of absolute paths can be translated');
}

const claimNameOf = (key: string, volume: Field) => objectName(volume.get('name').text() ?? key);

/** In Docker, `name: PROJECT_KEY` is the default, so a volume keeps its claim when that is written out or removed. */
function keptClaimName({ project, claims, root }: Context, key: string, volume: Field): string {
  const own = claimNameOf(key, volume);
  const name = volume.get('name').text();
  const usual = `${project.name}_${key}`;
  const other = objectName(name === undefined ? usual : key);
  if ((name ?? usual) !== usual || claims.existing.has(own) || !claims.withData.has(other)) return own;
  const isTaken = root
    .get('volumes')
    .entries()
    .some((entry) => claimNameOf(...entry) === other);
  return isTaken ? own : other;
}

function namedSource(draft: Draft, key: string, volume: Field): Source {
  if (volume.get('external').flag()) {
    const claimName = claimNameOf(key, volume);
    draft.context.claims.useExternal(claimName);
    return { persistentVolumeClaim: { claimName } };
  }
  volume.get('driver').choice('local');
  if (volume.get('driver_opts').isSet) return driverSource(draft, volume.get('driver_opts'));
  warnOfSharedVolume(draft.context, key, volume);
  const claimName = keptClaimName(draft.context, key, volume);
  draft.context.claims.use(
    claimName,
    `the volume ${volume.get('name').text() ?? key}`,
    draft.key,
    volume.get('x-skein'),
  );
  return { persistentVolumeClaim: { claimName } };
}

function volumeMount(draft: Draft, mount: Field, placement: Placement): void {
  const isFilled = !mount.get('volume').get('nocopy').flag();
  if (!mount.get('source').text()) {
    const name = attachAnonymous(draft, mount, placement, mount.get('x-skein'));
    if (isFilled) draft.annotate(FILLED_VOLUMES, `${name}:${placement.mountPath}`);
    return;
  }
  const subPath = mount.get('volume').get('subpath').text();
  const key = mount.get('source').required();
  const volume = definitionOf(draft.context, 'volumes', key, mount.get('source'));
  const source = namedSource(draft, key, volume);
  if (source.emptyDir) warnOfSharedMemory(draft, key, volume);
  const readOnly = flagsOf(volume.get('driver_opts')).includes('ro') || undefined;
  const name = attach(draft, source, { ...placement, ...present({ subPath, readOnly }) });
  if (source.emptyDir) noteTmpfsOptions(draft, name, flagsOf(volume.get('driver_opts')));
  if (isFilled) draft.annotate(FILLED_VOLUMES, name);
  if (source.hostPath) noteBackup(draft, name, volume.get('x-skein'), { ...placement, ...present({ readOnly }) });
}

export function grantedContent({ context, key }: Draft, definition: Field, value: string | undefined): Buffer {
  if (definition.get('file').isSet)
    return readContent(context, definition.get('file').required(), definition.get('file'));
  const variable = definition.get('environment').text();
  const text = variable === undefined ? definition.get('content').text() : value;
  if (text !== undefined) return Buffer.from(text);
  if (variable !== undefined && !mayStart(key, context)) return Buffer.of();
  throw definition.error(
    variable === undefined ? 'it needs file, environment, content or external' : `the variable ${variable} is not set`,
  );
}

/** Docker mounts the file itself, so that one which others may not read stays so. Git stores no such mode. */
function privateFileOf({ files, project }: Context, definition: Field) {
  const file = definition.get('file').text();
  const facts = file === undefined || project.commit ? undefined : files.stat(file);
  return facts && !(facts.mode & 0o004) ? { mode: facts.mode & 0o550, owner: facts.owner } : undefined;
}

function grant(draft: Draft, section: 'secrets' | 'configs', item: Field): void {
  const key = item.get('source').required();
  const definition = definitionOf(draft.context, section, key, item);
  const isSecret = section === 'secrets';
  const mountPath = posix.resolve(isSecret ? '/run/secrets' : '/', item.get('target').text() ?? key);
  const path = posix.basename(mountPath);
  const own = item.get('mode').isSet ? undefined : privateFileOf(draft.context, definition);
  const mode = item.get('mode').mode() ?? own?.mode ?? 0o444;
  const name = definition.get('name').text() ?? key;
  const external = { name: objectName(name), items: [{ key: name, path, mode }] };
  const placement = { mountPath, subPath: path, readOnly: true };
  if (definition.get('external').flag()) {
    attach(draft, { projected: { sources: [isSecret ? { secret: external } : { configMap: external }] } }, placement);
    return;
  }
  const content = grantedContent(draft, definition, variableOf(draft.context.project, section, key));
  const source = projectedFiles(draft, [{ path, mode, content }]);
  const volume = attach(draft, source, placement);
  if (own ?? needsParts(content)) draft.annotate(COPIED_VOLUMES, volume);
  if (own) noteGrantOwner(draft, `${volume}/${path}`, own.owner);
}

/** `volumes_from`: the other service's mounts, except those in memory and those whose place is taken. */
function inherit(draft: Draft, donor: Draft, item: Field): void {
  const isReadOnly = item.required().endsWith(':ro');
  const socket = donor.podAnnotations[DOCKER_SOCKET];
  if (socket !== undefined && socketMountsOf(draft.service).length === 0) draft.podAnnotations[DOCKER_SOCKET] = socket;
  const listed = (key: string, entry: string) => donor.podAnnotations[key]?.split(',').includes(entry) === true;
  for (const { name, subPathExpr, ...mount } of donor.container.volumeMounts ?? []) {
    const { name: _, ...source } = donor.pod.volumes?.find((one) => one.name === name) ?? { name };
    if (source.emptyDir?.medium || isMounted(draft, mount.mountPath)) continue;
    if (source.emptyDir)
      item.warnOfData(`each pod has its own ${mount.mountPath}; use a named volume to share what is written there`);
    // Docker takes the volumes of the first replica.
    const subPath = subPathExpr?.replace(/^[^/]*/, '0') ?? mount.subPath;
    const own = attach(draft, source, { ...mount, ...present({ subPath }), ...(isReadOnly && { readOnly: true }) });
    if (listed(COPIED_VOLUMES, name)) draft.annotate(COPIED_VOLUMES, own);
    if (source.persistentVolumeClaim) draft.context.claims.share(source.persistentVolumeClaim.claimName, draft.key);
    if (source.hostPath) noteHostPath(draft, source.hostPath.path, item);
  }
}

/** `drafts` has the services that this one depends on. */
export function addMounts(draft: Draft, directories: ProjectDirectories, drafts: ReadonlyMap<string, Draft>): void {
  const { service } = draft;
  const binds: [Field, Placement][] = [];
  for (const mount of service.get('volumes').items()) {
    const mountPath = mount.get('target').required();
    if (!mountPath.startsWith('/')) throw mount.error(`the target ${quote(mountPath)} is not an absolute path`);
    const placement = { mountPath, ...(mount.get('read_only').flag() ? { readOnly: true } : {}) };
    const type = mount.get('type').choice('volume', 'bind', 'tmpfs', 'image') ?? mount.get('type').required();
    if (isSocketMount(mount) && addStandIn(draft, mount)) continue;
    if (type === 'bind') binds.push([mount, placement]);
    if (type === 'volume') volumeMount(draft, mount, placement);
    else if (type === 'bind') bindMount(draft, mount, directories, placement);
    else if (type === 'tmpfs') addTmpfsMount(draft, mount, placement);
    else {
      const subPath = mount.get('image').get('subpath').text();
      attach(
        draft,
        { image: { reference: mount.get('source').required() } },
        { ...placement, ...present({ subPath }) },
      );
    }
  }
  for (const item of service.get('tmpfs').items()) addTmpfs(draft, item);
  const shared = service.get('shm_size').bytes();
  if (shared) attachTmpfs(draft, shared, { mountPath: '/dev/shm' });
  for (const section of ['secrets', 'configs'] as const)
    for (const item of service.get(section).items()) grant(draft, section, item);
  for (const [mount, placement] of binds) addInnerVolumes(draft, mount, directories, placement);
  // If several mounts have the same path, Docker uses the last.
  for (const { name, field } of donorsOf(service, draft.context).toReversed()) {
    const donor = drafts.get(name);
    if (donor) inherit(draft, donor, field);
  }
  addImageVolumes(draft);
  for (const [mount, placement] of binds) addEmptyDirectories(draft, mount, directories, placement);
}
