/** Which releases may run beside this one. Pure. */
import { SERVED_MINOR } from './features/gates.js';
import { releaseOf, UNNAMED_WITNESS_RELEASE } from './features/version.js';

/** The oldest release from which a running cluster is upgraded. Each release raises it. */
export const PREVIOUS_RELEASE = '0.5.0';

export interface Announcement {
  readonly name: string;
  /** As a Node's `kubeletVersion`; absent until the machine has announced it. */
  readonly version?: string | undefined;
  readonly witness?: boolean | undefined;
}

/** Returns `NAME (RELEASE)` for each machine that runs an older release. An upstream kubelet runs none. */
export function olderThanPrevious(machines: readonly Announcement[]): string[] {
  return machines.flatMap(({ name, version, witness }) => {
    const release = releaseOf(version) ?? (witness && version !== undefined ? UNNAMED_WITNESS_RELEASE : undefined);
    const isOlder = release !== undefined && release.localeCompare(PREVIOUS_RELEASE, 'en', { numeric: true }) < 0;
    return isOlder ? [`${name} (${release})`] : [];
  });
}

// The store, the mesh and joins.

/** A peer of 0.5.0 takes a joiner that does not say this for one that serves Kubernetes 1.32. */
export const JOINER_KUBERNETES = { kubernetes: SERVED_MINOR } as const;

/**
 * The 36 of `v1.36.4+skein`, for the peer registry. A peer of 0.5.0 falls back to Kubernetes 1.32 while a registered
 * peer lacks it.
 */
export function registeredMinorOf(version: unknown): number | undefined {
  const [, minor] = (typeof version === 'string' && /^v1\.(\d{1,3})\./.exec(version)) || [];
  return minor === undefined ? undefined : Number(minor);
}
