/**
 * The paths of machines that backups hold: those that pods write to, unless they are the system's or were left out by
 * choice. A template is not enough: admission has let a pod write to the path, so a backup gives its namespace nothing
 * that it could not reach. Pure.
 */
import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import type { KubeObject } from '../object.js';
import { PERSISTENTVOLUMECLAIMS } from '../resource.js';
import type { Node, PersistentVolumeClaim, Pod, PodSpec, PodTemplateSpec, Volume } from '../types/core-v1.js';
import { BACKUP_ANNOTATION, type SavedPath } from './resources.js';
import { unboundClaim } from './restored-claims.js';
import { containersIn, hostPathOf, podOf, writtenVolumes } from './workloads.js';

export interface HostPath {
  readonly namespace: string;
  readonly node: string;
  readonly path: string;
  /** The name under which it is restored as a claim. */
  readonly claim: string;
}

export const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(`${directory}/`);

/** Paths that every machine has, and that hold no user's data. */
const SYSTEM_TREES = [
  '/dev',
  '/proc',
  '/sys',
  '/run',
  '/var/run',
  '/var/log',
  '/boot',
  '/lib',
  '/usr/bin',
  '/usr/lib',
  '/usr/share/zoneinfo',
  '/etc/cni',
  '/opt/cni',
  '/tmp/.X11-unix',
  '/var/lib/kubelet',
  '/var/lib/docker',
  '/var/lib/containerd',
  '/var/lib/containers',
];
const SYSTEM_FILES = ['localtime', 'timezone', 'hosts', 'hostname', 'resolv.conf', 'machine-id', 'os-release'];
/** What is below these may be a user's. */
const SYSTEM_PATHS = new Set(['/tmp', ...SYSTEM_FILES.map((one) => `/etc/${one}`)]);
/** What is below these is a user's, although they are in the system's trees. */
const USER_TREES = ['/run/media', '/var/lib/docker/volumes', '/var/lib/containers/storage/volumes'];
/** A pod may keep data in these, but they are mostly the system's. So they are listed as missing, and not saved. */
const MIXED_PATHS = new Set(['/', '/etc', '/usr', '/var', '/var/lib']);
const SPECIAL_TYPES = ['Socket', 'CharDevice', 'BlockDevice'];

export function holdsData(volume: Volume): boolean {
  const path = hostPathOf(volume);
  if (path === undefined) return true;
  if (path.endsWith('.sock') || SPECIAL_TYPES.includes(volume.hostPath?.type ?? '') || SYSTEM_PATHS.has(path))
    return false;
  return USER_TREES.some((one) => path.startsWith(`${one}/`)) || !SYSTEM_TREES.some((one) => isWithin(path, one));
}

const isNamedIn = ({ metadata }: PodTemplateSpec, annotation: string, { name }: Volume): boolean =>
  metadata?.annotations?.[annotation]?.split(',').some((one) => one.trim() === name) ?? false;

export const isSkippedBy = (pod: PodTemplateSpec, volume: Volume): boolean =>
  isNamedIn(pod, BACKUP_ANNOTATION.skipHostPaths, volume);

/** Whether an administrator has accepted that a path of a namespace has no backup. */
export type IsAccepted = (path: string) => boolean;

/** A pod that names a path gets it saved, even if that is the system's or was accepted. */
export function includedPathsOf(pod: PodTemplateSpec, isAccepted: IsAccepted = () => false): string[] {
  return writtenVolumes(pod.spec).flatMap((volume) => {
    const path = hostPathOf(volume);
    if (path === undefined || isSkippedBy(pod, volume)) return [];
    if (isNamedIn(pod, BACKUP_ANNOTATION.hostPaths, volume)) return path;
    return holdsData(volume) && !MIXED_PATHS.has(path) && !isAccepted(path) ? path : [];
  });
}

function claimNameOf(node: string, path: string): string {
  const words =
    posix
      .basename(path)
      .toLowerCase()
      .slice(0, 30)
      .match(/[a-z\d]+/g) ?? [];
  return ['path', ...words, createHash('sha256').update(`${node}:${path}`).digest('hex').slice(0, 8)].join('-');
}

/** Each path once, and none that is inside another. `pods` are those of one namespace. */
export function hostPathsOf(pods: readonly Pod[], isAccepted?: IsAccepted): HostPath[] {
  const all = new Map<string, HostPath>();
  for (const pod of pods) {
    const [{ namespace = '' }, node] = [pod.metadata, pod.spec?.nodeName];
    if (!node || pod.status?.phase === 'Failed') continue;
    for (const path of includedPathsOf(pod, isAccepted))
      all.set(`${node}:${path}`, { namespace, node, path, claim: claimNameOf(node, path) });
  }
  const isInner = (node: string, path: string): boolean =>
    path !== '/' && (all.has(`${node}:${posix.dirname(path)}`) || isInner(node, posix.dirname(path)));
  return [...all.values()].filter(({ node, path }) => !isInner(node, path));
}

/** The node that gets a path back: the one whose pods have it now, because its machine may have been replaced. */
export function homeOf({ node, path }: SavedPath, saved: readonly SavedPath[], pods: readonly Pod[]): string {
  const [present, ...more] = hostPathsOf(pods).filter((one) => one.path === path);
  return present && more.length === 0 && saved.filter((one) => one.path === path).length === 1 ? present.node : node;
}

/** The path that is this one or contains it, if a backup file has that for a restored Node. */
export const savedPathAround = (node: Node | undefined, path: string): string | undefined =>
  node?.metadata.annotations?.[BACKUP_ANNOTATION.savedPaths]
    ?.split('\n')
    .find((one) => one !== '' && isWithin(posix.resolve('/', path), one));

/** Whether the pod mounts the path, or something inside it. */
export const mountsPath = (spec: PodSpec | undefined, path: string): boolean =>
  (spec?.volumes ?? []).some((one) => isWithin(hostPathOf(one) ?? '', path));

/** Whether the pod mounts the path, something inside it or a directory around it, for writing. */
export const writesToPath = (spec: PodSpec | undefined, path: string): boolean =>
  writtenVolumes(spec)
    .flatMap((one) => hostPathOf(one) ?? [])
    .some((written) => isWithin(path, written) || isWithin(written, path));

export const usesPath = (spec: PodSpec | undefined, path: string): boolean =>
  mountsPath(spec, path) || writesToPath(spec, path);

/** Room for the files, and for what a rehearsal adds to them. */
export const claimBytesFor = ({ bytes }: SavedPath): number => Math.ceil((1.5 * bytes) / 2 ** 30) * 2 ** 30;

/** The claim that gets the files of a saved path. */
export function claimFor(saved: SavedPath, namespace: string, name: string, restore: string) {
  const claim: PersistentVolumeClaim = {
    apiVersion: 'v1',
    kind: PERSISTENTVOLUMECLAIMS.kind,
    metadata: { namespace, name },
    spec: {
      accessModes: ['ReadWriteOnce'],
      storageClassName: 'skein-local',
      resources: { requests: { storage: `${claimBytesFor(saved) / 2 ** 30}Gi` } },
    },
  };
  const { status: _, ...object } = unboundClaim(claim, restore);
  return { resource: PERSISTENTVOLUMECLAIMS, object, uid: '', owners: [], managers: [], volume: saved };
}

export type ClaimedPath = Pick<HostPath, 'path' | 'claim'>;

/** The saved path that has the files of `path`. There is none if several machines had it. */
export function savedAround(path: string, saved: readonly ClaimedPath[]): ClaimedPath | undefined {
  const [around, ...more] = saved.filter((one) => isWithin(path, one.path));
  return more.length === 0 ? around : undefined;
}

/** Returns the workload with claims in place of the saved paths. */
export function withClaimsForPaths(kind: string, original: KubeObject, saved: readonly ClaimedPath[]): KubeObject {
  if (saved.length === 0 || kind === 'apps/daemonsets' || !podOf(kind, original)) return original;
  const object = structuredClone(original);
  const spec = podOf(kind, object)?.spec;
  for (const volume of spec?.volumes ?? []) {
    const path = hostPathOf(volume) ?? '';
    const around = volume.hostPath && savedAround(path, saved);
    if (!around) continue;
    delete volume.hostPath;
    volume.persistentVolumeClaim = { claimName: around.claim };
    const inner = posix.relative(around.path, path);
    for (const mount of containersIn(spec).flatMap(({ volumeMounts = [] }) => volumeMounts)) {
      const key = mount.subPathExpr ? 'subPathExpr' : 'subPath';
      if (mount.name === volume.name && inner !== '') mount[key] = posix.join(inner, mount[key] ?? '');
    }
  }
  return object;
}
