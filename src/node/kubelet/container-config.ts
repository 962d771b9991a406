/** Converts a container's spec to the configuration that the runtime creates it from. */
import { join } from 'node:path';
import type { Stored } from '../../api/object.js';
import { annotatedList, containerAnnotation, FILLED_VOLUMES, IMAGE_USER } from '../../api/skein/docker-annotations.js';
import type { Pod, VolumeMount } from '../../api/types/core-v1.js';
import type { DownwardFacts } from '../../volumes/mounts/downward.js';
import type { ObjectSource } from '../../volumes/mounts/object-source.js';
import type { MountedVolume, PodFiles } from '../../volumes/mounts/pod-volumes.js';
import { pathSegment } from '../../volumes/safe-paths.js';
import type { ContainerConfig, Image, Mount } from '../runtime/runtime.js';
import { grantedTo } from './allocation.js';
import { NOTE, specHash } from './container-notes.js';
import { containerResources } from './container-resources.js';
import { giveToOwner } from './directory-owners.js';
import { ContainerConfigError, environmentOf, expand, expandAll, type Environment } from './environment.js';
import { withoutWords } from './hidden-words.js';
import type { Action } from './plan.js';
import { IMAGE_VOLUMES_NOTE } from '../images/image-collector.js';
import { publicImageId } from '../images/reference.js';
import { identityOf } from './pod-model.js';
import { processSettings } from './process-settings.js';
import { staysStopped } from './restart-rules.js';
import { appArmorOf, appArmorProfile, seccompOf, userOf, verifyNonRoot } from './security.js';

export interface ConfigContext {
  readonly pod: Stored<Pod>;
  readonly start: Extract<Action, { type: 'start' }>;
  readonly image: Image;
  readonly volumes: ReadonlyMap<string, MountedVolume>;
  /** The images by volume name. */
  readonly imageVolumes?: ReadonlyMap<string, Image>;
  /** The runtime can make submounts read-only. */
  readonly recursiveReadOnly?: boolean;
  readonly objects: ObjectSource;
  readonly facts: DownwardFacts;
  readonly files: Pick<PodFiles, 'write' | 'subPath'>;
  /** The managed `/etc/hosts`; absent for none. */
  readonly hostsPath: string | undefined;
  readonly memoryCapacityBytes: number;
  readonly seccompDirectories: readonly string[];
  readonly bootId?: string | undefined;
}

/** Throws {@link ContainerConfigError} (the pod's mistake) or a volume error. */
export async function containerConfig(context: ConfigContext): Promise<ContainerConfig> {
  const { pod, start, image } = context;
  const { spec } = start;
  const own = spec.securityContext ?? {};
  const namedUser = containerAnnotation(pod.metadata, IMAGE_USER, spec.name) || undefined;
  const identity = { user: namedUser ?? image.user };
  verifyNonRoot(pod, spec, identity);
  const known = await environmentOf(pod, spec, context.objects, context.facts, context.volumes);
  const { env, notes } = withoutWords(spec, known);
  const mountedImages = Array.from(context.imageVolumes?.values() ?? [], ({ id }) => id);
  const message = await messageFile(context);
  const fsGroup = pod.spec?.securityContext?.fsGroup;
  const groups = pod.spec?.securityContext?.supplementalGroups ?? [];
  return {
    pod: identityOf(pod),
    sandboxId: start.sandboxId,
    name: spec.name,
    attempt: start.attempt,
    imageId: image.id,
    image: spec.image ?? '',
    command: nonEmpty(expandAll(spec.command ?? [], known)),
    args: nonEmpty(expandAll(spec.args ?? [], known)),
    workingDir: spec.workingDir || undefined,
    env,
    mounts: [...(await mountsOf(context, env)), message.mount],
    resources: containerResources(pod, spec, context.memoryCapacityBytes),
    user: userOf(pod, spec, identity) ?? namedUser,
    groups: fsGroup === undefined ? groups : [...new Set([...groups, fsGroup])],
    strictGroups: pod.spec?.securityContext?.supplementalGroupsPolicy === 'Strict',
    unmaskedProc: own.procMount === 'Unmasked' && pod.spec?.hostUsers === false,
    privileged: own.privileged ?? false,
    readOnlyRootfs: own.readOnlyRootFilesystem ?? false,
    addCapabilities: own.capabilities?.add ?? [],
    dropCapabilities: own.capabilities?.drop ?? [],
    noNewPrivileges: own.allowPrivilegeEscalation === false,
    seccomp: await seccompOf(pod, spec, context.seccompDirectories),
    appArmor: appArmorOf(pod, spec),
    requiresAppArmor: appArmorProfile(pod, spec)?.type === 'RuntimeDefault',
    seLinux: own.seLinuxOptions ?? pod.spec?.securityContext?.seLinuxOptions,
    ...processSettings(pod, spec),
    stdin: spec.stdin ?? false,
    stdinOnce: spec.stdinOnce ?? false,
    tty: spec.tty ?? false,
    labels: {},
    annotations: {
      ...notes,
      [NOTE.specHash]: specHash(spec),
      [NOTE.imageId]: publicImageId(image, spec.image ?? ''),
      [NOTE.backoffMs]: String(start.backoffMs),
      [NOTE.messagePath]: message.mount.hostPath,
      [NOTE.messagePolicy]: spec.terminationMessagePolicy ?? 'File',
      [NOTE.graceSeconds]: String(pod.spec?.terminationGracePeriodSeconds ?? 30),
      [NOTE.resources]: JSON.stringify(grantedTo(pod, spec)),
      ...(staysStopped(pod, spec.name) ? { [NOTE.boot]: context.bootId ?? '' } : {}),
      ...(start.retries ? { [NOTE.retries]: String(start.retries) } : {}),
      ...(start.wakes ? { [NOTE.wakes]: String(start.wakes) } : {}),
      ...(start.round ? { [NOTE.round]: String(start.round) } : {}),
      ...(mountedImages.length > 0 ? { [IMAGE_VOLUMES_NOTE]: mountedImages.join(' ') } : {}),
      ...(spec.lifecycle?.preStop ? { [NOTE.preStop]: JSON.stringify(spec.lifecycle.preStop) } : {}),
    },
  };
}

const nonEmpty = (words: readonly string[] | undefined) => (words && words.length > 0 ? words : undefined);

/** The file that the container writes its termination message to, one for each restart. */
async function messageFile({ pod, start, files }: ConfigContext): Promise<{ mount: Mount }> {
  const file = join(
    'containers',
    pathSegment('container name', start.spec.name),
    String(start.attempt - (start.wakes ?? 0)),
  );
  const hostPath = await files.write(pod.metadata.uid, file, '', 0o666);
  const containerPath = start.spec.terminationMessagePath ?? '/dev/termination-log';
  return { mount: { hostPath, containerPath, readOnly: false, relabel: true, propagation: 'private' } };
}

const PROPAGATION = { None: 'private', HostToContainer: 'rslave', Bidirectional: 'rshared' } as const;

async function mountsOf(context: ConfigContext, env: Environment): Promise<Mount[]> {
  const mounts: Mount[] = [];
  const wanted = context.start.spec.volumeMounts ?? [];
  for (const [index, mount] of wanted.entries()) {
    const containerPath = mount.mountPath.startsWith('/') ? mount.mountPath : `/${mount.mountPath}`;
    const id = context.imageVolumes?.get(mount.name)?.id;
    if (id !== undefined) {
      const image = { id, subPath: subPathOf(mount, env) };
      mounts.push({ hostPath: '', containerPath, readOnly: true, propagation: 'private', image });
      continue;
    }
    const volume = context.volumes.get(mount.name);
    if (!volume) throw new ContainerConfigError(`cannot find volume "${mount.name}" to mount into container`);
    if (volume.refusal) throw new ContainerConfigError(volume.refusal);
    const hostPath = await sourcePath(context, volume, mount, index, env);
    if (!volume.readOnly && !volume.isUnmanaged) await giveToOwner(context.pod, mount, hostPath);
    mounts.push({
      hostPath,
      containerPath,
      readOnly: volume.readOnly || mount.readOnly === true,
      recursive:
        mount.recursiveReadOnly === 'Enabled' ||
        (mount.recursiveReadOnly === 'IfPossible' && context.recursiveReadOnly === true),
      relabel: volume.path.includes(`/${context.pod.metadata.uid}/`),
      propagation: PROPAGATION[mount.mountPropagation ?? 'None'],
      ...(isFilled(context.pod, mount, volume) ? { fromImage: true } : {}),
    });
  }
  for (const { name, devicePath } of context.start.spec.volumeDevices ?? []) {
    const volume = context.volumes.get(name);
    if (!volume) throw new ContainerConfigError(`cannot find volume "${name}" to pass into container`);
    const device = { hostPath: volume.path, containerPath: devicePath, readOnly: volume.readOnly };
    mounts.push({ ...device, propagation: 'private', isDevice: true });
  }
  const { hostsPath } = context;
  if (hostsPath !== undefined && !wanted.some(({ mountPath }) => mountPath === '/etc/hosts')) {
    mounts.push({
      hostPath: hostsPath,
      containerPath: '/etc/hosts',
      readOnly: false,
      relabel: true,
      propagation: 'private',
    });
  }
  return mounts;
}

/**
 * The agent copies as root and outside the pod's cgroup, so never to a path of the machine or to memory. In a user
 * namespace the image's owners are not those of the volume.
 */
function isFilled(
  { metadata, spec }: Pod,
  { name, mountPath }: VolumeMount,
  { readOnly, isUnmanaged }: MountedVolume,
): boolean {
  if (readOnly || isUnmanaged) return false;
  const isListed = annotatedList(metadata, FILLED_VOLUMES).some(
    (item) => item === name || item === `${name}:${mountPath}`,
  );
  if (spec?.hostUsers === false || !isListed) return false;
  const volume = spec?.volumes?.find((one) => one.name === name);
  return volume?.emptyDir ? !volume.emptyDir.medium : volume?.persistentVolumeClaim !== undefined;
}

/** A container's mounts share one index of its variables. */
const variablesOf = new WeakMap<Environment, ReadonlyMap<string, string>>();

function subPathOf({ subPath = '', subPathExpr }: VolumeMount, env: Environment): string {
  if (!subPathExpr) return subPath;
  const values = variablesOf.get(env) ?? new Map(env);
  variablesOf.set(env, values);
  return expand(subPathExpr, (name) => values.get(name));
}

async function sourcePath(
  { pod, start, files }: ConfigContext,
  volume: MountedVolume,
  mount: VolumeMount,
  index: number,
  env: Environment,
): Promise<string> {
  const written = subPathOf(mount, env);
  if (!written) return volume.path;
  try {
    return await files.subPath(pod.metadata.uid, {
      volumeName: mount.name,
      volumePath: volume.path,
      subPath: written,
      container: start.spec.name,
      index,
      isShared: mount.mountPropagation === 'Bidirectional',
    });
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    throw new ContainerConfigError(`failed to prepare subPath for volumeMount "${mount.name}": ${text}`);
  }
}
