/** The annotations that named AppArmor profiles before `securityContext.appArmorProfile`. */
import type { AppArmorProfile, Pod } from '../types/core-v1.js';
import { semanticEqual } from './equality.js';

/** Followed by a container's name. */
export const APPARMOR_ANNOTATION = 'container.apparmor.security.beta.kubernetes.io/';

export function appArmorProfileOf(annotation: string): AppArmorProfile | undefined {
  if (annotation === 'runtime/default') return { type: 'RuntimeDefault' };
  if (annotation === 'unconfined') return { type: 'Unconfined' };
  if (!annotation.startsWith('localhost/')) return undefined;
  return { type: 'Localhost', localhostProfile: annotation.slice('localhost/'.length) };
}

/** Gives the containers of a new pod the profiles that its annotations name, in place. */
export function copyAppArmorAnnotations({ metadata, spec }: Pod): void {
  if (metadata?.annotations === undefined || spec === undefined || spec.os?.name === 'windows') return;
  for (const container of [...(spec.containers ?? []), ...(spec.initContainers ?? [])]) {
    const profile = appArmorProfileOf(metadata.annotations[APPARMOR_ANNOTATION + container.name] ?? '');
    if (!profile || semanticEqual(profile, spec.securityContext?.appArmorProfile)) continue;
    (container.securityContext ??= {}).appArmorProfile ??= profile;
  }
}
