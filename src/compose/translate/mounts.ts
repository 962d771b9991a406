/** `volumes`, `tmpfs`, `shm_size`, `secrets` and `configs` of a service as volumes of its pod. */
import { posix } from 'node:path';
import { COPIED_VOLUMES, FILLED_VOLUMES } from '../../api/docker-annotations.js';
import type { Volume, VolumeMount } from '../../api/types/core-v1.js';
import { quote } from '../problems.js';
import { RELATIVE } from '../read/long-forms.js';
import { definitionOf, present, type Draft } from './draft.js';
import { bytesOf, sizeText, type Field } from './field.js';
import { objectName, shortHash } from './names.js';
import { projectedFiles, readContent, readDirectory, type ProjectFile } from './project-files.js';

type Source = Omit<Volume, 'name'>;
type Placement = Omit<VolumeMount, 'name'>;

const MAX_MOUNTS = 100;

/** Returns the volume's name, which does not depend on the order of the mounts. */
function attach(draft: Draft, source: Source, placement: Placement): string {
  const volumes = (draft.pod.volumes ??= []);
  if (volumes.length >= MAX_MOUNTS) throw draft.service.error(`it has more than ${MAX_MOUNTS} mounts`);
  const claim = source.persistentVolumeClaim?.claimName;
  const name =
    claim === undefined
      ? `${objectName(placement.mountPath)}-${shortHash(placement.mountPath).slice(0, 4)}`
      : objectName(claim);
  if (!volumes.some((one) => one.name === name)) volumes.push({ name, ...source });
  (draft.container.volumeMounts ??= []).push({ name, ...placement });
  const outlivesPod = source.persistentVolumeClaim ?? source.hostPath ?? source.nfs;
  if (outlivesPod && !placement.readOnly) draft.isExclusive = true;
  return name;
}

const memory = (bytes: number | undefined): Source => ({
  emptyDir: { medium: 'Memory', ...(bytes ? { sizeLimit: sizeText(bytes) } : {}) },
});

const optionIn = (options: readonly string[], name: string) =>
  options.find((one) => one.startsWith(`${name}=`))?.slice(name.length + 1);

/** What the `local` driver mounts by its options. */
function driverSource(options: Field): Source {
  const [type, device] = [options.get('type').text(), options.get('device').required()];
  const flags = (options.get('o').text() ?? '').split(',').filter((one) => one !== '');
  const others = flags.filter((one) => !/^(bind$|rw$|addr=|size=)/.test(one));
  if (others.length > 0) options.get('o').warn(`${others.join(',')} has no effect`);
  if (type === 'tmpfs') return memory(bytesOf(optionIn(flags, 'size') ?? ''));
  if (flags.includes('bind') && device.startsWith('/')) {
    options.warn(`${device} is a path on whichever machine runs the pod; its data does not move with the pod`);
    return { hostPath: { path: device } };
  }
  const colon = device.indexOf(':/');
  const server = optionIn(flags, 'addr') ?? device.slice(0, Math.max(colon, 0));
  if (type?.startsWith('nfs') && server) return { nfs: { server, path: device.slice(colon + 1) } };
  throw options.error('only NFS, tmpfs and binds of absolute paths can be translated');
}

function namedSource(draft: Draft, reference: Field): Source {
  const key = reference.required();
  const volume = definitionOf(draft.context, 'volumes', key, reference);
  const claimName = objectName(volume.get('name').text() ?? key);
  if (volume.get('external').flag()) return { persistentVolumeClaim: { claimName } };
  volume.get('driver').choice('local');
  if (volume.get('driver_opts').isSet) return driverSource(volume.get('driver_opts'));
  draft.context.claims.use(
    claimName,
    `the volume ${volume.get('name').text() ?? key}`,
    draft.key,
    volume.get('x-skein'),
  );
  return { persistentVolumeClaim: { claimName } };
}

function volumeMount(draft: Draft, mount: Field, placement: Placement): void {
  const isNamed = Boolean(mount.get('source').text());
  if (!isNamed)
    mount.warn('an anonymous volume starts again from the image when the pod is replaced; name it to keep its data');
  const source = isNamed ? namedSource(draft, mount.get('source')) : { emptyDir: {} };
  const subPath = mount.get('volume').get('subpath').text();
  const name = attach(draft, source, { ...placement, ...present({ subPath }) });
  if (!mount.get('volume').get('nocopy').flag()) draft.annotate(FILLED_VOLUMES, name);
}

function hostMount(draft: Draft, mount: Field, path: string, placement: Placement): void {
  const propagation = mount.get('bind').get('propagation').text()?.replace(/^r/, '');
  const mountPropagation =
    propagation === 'shared' ? 'Bidirectional' : propagation === 'slave' ? 'HostToContainer' : undefined;
  if (!/^\/(etc\/(localtime|timezone)$|(proc|sys|dev|lib\/modules)(\/|$))/.test(path)) {
    mount.warn(`${path} is a path on whichever machine runs the pod; its data does not move with the pod`);
  }
  attach(draft, { hostPath: { path } }, { ...placement, ...present({ mountPropagation }) });
}

const isPrivate = ({ path, mode }: ProjectFile) => (mode & 0o004) === 0 || /(^|\/)\.env|\.(env|key|pem)$/.test(path);

function bindMount(draft: Draft, mount: Field, placement: Placement): void {
  const { context } = draft;
  const path = mount.get('source').required();
  const relative = posix.relative(context.project.directory, path);
  const facts = context.files.stat(path);
  const isOutside = !mount.get(RELATIVE).flag() && `${relative}/`.startsWith('../');
  if (mount.get('bind').get('create_host_path').flag() === false && !facts && !isOutside)
    throw mount.error(`${path} does not exist`);
  if (isOutside) return hostMount(draft, mount, path, placement);

  const claimName = `${objectName(relative).slice(0, 31)}-${shortHash(relative)}`;
  // Once it is a volume it stays one: files that appear in the project later must not replace its data.
  const isVolume = context.claims.existing.has(claimName) || mount.get('x-skein').isSet;
  const isFile = !isVolume && facts !== undefined && facts.kind !== 'directory';
  const files = isFile
    ? [{ path: posix.basename(path), content: readContent(context, path, mount), mode: facts.mode }]
    : facts && !isVolume
      ? readDirectory(context, path, mount)
      : [];
  if (files.length === 0) {
    if (!isVolume)
      mount.warn(`./${relative} ${facts ? 'is empty' : 'does not exist'}, so it becomes the volume ${claimName}`);
    context.claims.use(claimName, `./${relative}`, draft.key, mount.get('x-skein'));
    attach(draft, { persistentVolumeClaim: { claimName } }, placement);
    return;
  }
  if (!placement.readOnly) {
    mount.warn(
      `each pod gets a copy of ./${relative} and loses its changes when it is replaced; add :ro, or use a named volume for data`,
    );
  }
  const source = projectedFiles(draft, files, files.some(isPrivate));
  draft.annotate(
    COPIED_VOLUMES,
    attach(draft, source, { ...placement, ...present({ subPath: isFile ? posix.basename(path) : undefined }) }),
  );
}

function grantedContent({ context }: Draft, definition: Field): Buffer {
  if (definition.get('file').isSet)
    return readContent(context, definition.get('file').required(), definition.get('file'));
  const variable = definition.get('environment').text();
  const text = variable === undefined ? definition.get('content').text() : context.project.lookup(variable);
  if (text !== undefined) return Buffer.from(text);
  throw definition.error(
    variable === undefined ? 'it needs file, environment, content or external' : `the variable ${variable} is not set`,
  );
}

function grant(draft: Draft, section: 'secrets' | 'configs', item: Field): void {
  const key = item.get('source').required();
  const definition = definitionOf(draft.context, section, key, item);
  const isSecret = section === 'secrets';
  const mountPath = posix.resolve(isSecret ? '/run/secrets' : '/', item.get('target').text() ?? key);
  const [path, mode] = [posix.basename(mountPath), item.get('mode').mode() ?? 0o444];
  const name = definition.get('name').text() ?? key;
  const external = { name: objectName(name), items: [{ key: name, path, mode }] };
  const source = definition.get('external').flag()
    ? { projected: { sources: [isSecret ? { secret: external } : { configMap: external }] } }
    : projectedFiles(
        draft,
        [{ path, mode, content: grantedContent(draft, definition) }],
        isSecret || definition.has('environment'),
      );
  attach(draft, source, { mountPath, subPath: path, readOnly: true });
}

export function addMounts(draft: Draft): void {
  const { service } = draft;
  for (const mount of service.get('volumes').items()) {
    const mountPath = mount.get('target').required();
    if (!mountPath.startsWith('/')) throw mount.error(`the target ${quote(mountPath)} is not an absolute path`);
    const placement = { mountPath, ...(mount.get('read_only').flag() ? { readOnly: true } : {}) };
    const type = mount.get('type').choice('volume', 'bind', 'tmpfs', 'image') ?? mount.get('type').required();
    if (type === 'volume') volumeMount(draft, mount, placement);
    else if (type === 'bind') bindMount(draft, mount, placement);
    else if (type === 'tmpfs') attach(draft, memory(mount.get('tmpfs').get('size').bytes()), placement);
    else {
      const subPath = mount.get('image').get('subpath').text();
      attach(
        draft,
        { image: { reference: mount.get('source').required() } },
        { ...placement, ...present({ subPath }) },
      );
    }
  }
  for (const item of service.get('tmpfs').items()) {
    const [mountPath = '', text] = item.required().split(':');
    const options = text?.split(',') ?? [];
    const others = options.filter((one) => !/^(size=|rw$|exec$|mode=1777$)/.test(one));
    if (others.length > 0) item.warn(`${others.join(',')} has no effect`);
    attach(draft, memory(bytesOf(optionIn(options, 'size') ?? '')), { mountPath });
  }
  const shared = service.get('shm_size').bytes();
  if (shared) attach(draft, memory(shared), { mountPath: '/dev/shm' });
  for (const section of ['secrets', 'configs'] as const)
    for (const item of service.get(section).items()) grant(draft, section, item);
}
