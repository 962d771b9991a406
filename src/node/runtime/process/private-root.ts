/**
 * Gives a process container its own file system when the agent is root: in a private mount namespace, an overlay over
 * the image's directory (or the machine's own root) receives the program's writes, and the pod's volumes are
 * bind-mounted at their paths. All of it disappears with the namespace.
 */
import type { Mount } from '../runtime.js';
import { nativeScript } from '../../../platform/host/native.js';

export interface PrivateRoot {
  /** Directory the program sees as `/` underneath its own changes. */
  readonly lower: string;
  /** Existing empty directory for changes and mount points. */
  readonly work: string;
  readonly mounts: readonly Mount[];
  readonly workingDir: string;
  readonly uid: number | undefined;
  readonly gid: number | undefined;
}

/** The command line that runs `argv` in the private root. Needs unshare of util-linux, chroot, and /bin/sh inside. */
export function inPrivateRoot(root: PrivateRoot, argv: readonly string[]): string[] {
  const user = root.uid === undefined ? '' : `--userspec=${root.uid}:${root.gid ?? root.uid}`;
  return [
    'unshare',
    '--mount',
    '--propagation',
    'private',
    '/bin/sh',
    '-ec',
    nativeScript('shell/private-root.sh'),
    'private-root',
    root.work,
    root.lower,
    root.workingDir,
    user,
    String(root.mounts.length),
    ...root.mounts.flatMap((mount) => [mount.hostPath, mount.containerPath, mount.readOnly ? 'ro' : 'rw']),
    ...argv,
  ];
}
