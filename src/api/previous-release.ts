/** Which releases may run beside this one. Pure. */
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
