/** What a pod's and its containers' security contexts come to: the container's own wins, field by field. */
import { readFile } from 'node:fs/promises';
import { isAbsolute, join, normalize } from 'node:path';
import type { Stored } from '../../api/object.js';
import type { AppArmorProfile, Container, Pod, SeccompProfile } from '../../api/types/core-v1.js';
import { decodeText } from '../../base/text.js';
import type { Image } from '../runtime/runtime.js';
import { ContainerConfigError } from './environment.js';
import { identityOf, podContainers, podText } from './pod-model.js';

/** User and group as the runtime takes them; undefined leaves both to the image. */
export function userOf(pod: Pod, spec: Container, image: Pick<Image, 'user'>): string | undefined {
  const { runAsUser, runAsGroup } = { ...pod.spec?.securityContext, ...spec.securityContext };
  if (runAsGroup === undefined) return runAsUser === undefined ? undefined : String(runAsUser);
  const [own = ''] = image.user.split(':');
  return `${runAsUser ?? (own || '0')}:${runAsGroup}`;
}

/** Throws {@link ContainerConfigError} where `runAsNonRoot` cannot be kept. */
export function verifyNonRoot(pod: Stored<Pod>, spec: Container, image: Pick<Image, 'user'>): void {
  const { runAsNonRoot, runAsUser } = { ...pod.spec?.securityContext, ...spec.securityContext };
  if (runAsNonRoot !== true) return;
  const where = `(pod: "${podText(identityOf(pod))}", container: ${spec.name})`;
  if (runAsUser !== undefined) {
    if (runAsUser !== 0) return;
    throw new ContainerConfigError(`container's runAsUser breaks non-root policy ${where}`);
  }
  const [user = ''] = image.user.split(':');
  // `00` is root too, and so is an id that wraps around to 0 in 32 bits.
  if (user === '' || (/^\d+$/.test(user) && BigInt.asUintN(32, BigInt(user.slice(-32))) === 0n)) {
    throw new ContainerConfigError(`container has runAsNonRoot and image will run as root ${where}`);
  }
  // Runtimes look up a number that is too large as a name, and the kernel reads 2^32 - 1 as "unchanged".
  if (!/^\d+$/.test(user) || Number(user) >= 2 ** 32 - 1) {
    const text = `container has runAsNonRoot and image has non-numeric user (${user}), cannot verify user is non-root`;
    throw new ContainerConfigError(`${text} ${where}`);
  }
}

const seccompProfile = (pod: Pod, spec: Container): SeccompProfile | undefined =>
  spec.securityContext?.seccompProfile ?? pod.spec?.securityContext?.seccompProfile;

/**
 * The seccomp profile in the runtime's format. If none is requested, a container is unconfined, as is upstream's
 * default.
 */
export async function seccompOf(
  pod: Pod,
  spec: Container,
  /** The directories searched for `localhostProfile`, in this order. */
  directories: readonly string[],
): Promise<string | undefined> {
  const profile = seccompProfile(pod, spec);
  if (!profile || profile.type === 'Unconfined') return 'unconfined';
  if (profile.type !== 'Localhost') return undefined;
  const name = normalize(profile.localhostProfile ?? '');
  if (name === '.' || isAbsolute(name) || name.startsWith('..')) {
    throw new ContainerConfigError(`localhostProfile must be a path below the seccomp directory, not "${name}"`);
  }
  let problem = '';
  for (const directory of directories) {
    const path = join(directory, name);
    try {
      return JSON.stringify(JSON.parse(decodeText(await readFile(path))));
    } catch (error) {
      const missing = (error as NodeJS.ErrnoException).code === 'ENOENT';
      const why = missing ? `open ${path}: no such file or directory` : String(error);
      if (!missing || problem === '') problem = `cannot load seccomp profile "${path}": ${why}`;
      if (!missing) break;
    }
  }
  throw new Error(problem);
}

const APPARMOR_ANNOTATION = 'container.apparmor.security.beta.kubernetes.io/';

/** The wished profile; older clients say it in an annotation. */
export function appArmorProfile(pod: Pod, spec: Container): AppArmorProfile | undefined {
  const field = spec.securityContext?.appArmorProfile ?? pod.spec?.securityContext?.appArmorProfile;
  if (field) return field;
  const noted = pod.metadata.annotations?.[APPARMOR_ANNOTATION + spec.name];
  if (noted === 'unconfined') return { type: 'Unconfined' };
  if (noted === 'runtime/default') return { type: 'RuntimeDefault' };
  return noted?.startsWith('localhost/')
    ? { type: 'Localhost', localhostProfile: noted.slice('localhost/'.length) }
    : undefined;
}

/** The AppArmor profile in the runtime's format. */
export function appArmorOf(pod: Pod, spec: Container): string | undefined {
  const profile = appArmorProfile(pod, spec);
  if (profile?.type === 'Unconfined') return 'unconfined';
  return profile?.type === 'Localhost' ? profile.localhostProfile : undefined;
}

/**
 * Whether one container is all there ever is of the pod, ephemeral ones aside, and a program of ours can start it:
 * profiles of the machine's own might not let it, and something else at `/dev` would hide it.
 */
export function isLone(pod: Pod): boolean {
  const [only, ...others] = podContainers(pod).filter(({ kind }) => kind !== 'ephemeral');
  if (!only || others.length > 0 || pod.spec?.shareProcessNamespace === true) return false;
  const profiles = [seccompProfile(pod, only.spec), appArmorProfile(pod, only.spec)];
  const hidden = only.spec.volumeMounts?.some(({ mountPath }) => /^\/dev\/?$/.test(mountPath)) ?? false;
  return !profiles.some((profile) => profile?.type === 'Localhost') && !hidden;
}
