/**
 * Mounts that a container makes propagate to the host only below a shared mount. Elsewhere propagation fails silently:
 * a CSI driver would mount a volume for itself alone, and the pod would write into the empty directory below it.
 */
import { readFile, realpath } from 'node:fs/promises';
import { RuntimeError, type Mount } from '../runtime.js';

/** Throws for a mount that is to be shared both ways and cannot be. */
export async function checkPropagation(mounts: readonly Mount[]): Promise<void> {
  const shared = mounts.filter(({ propagation }) => propagation === 'rshared');
  if (shared.length === 0) return;
  const table = await readFile('/proc/self/mountinfo', 'utf8');
  for (const { hostPath } of shared) {
    const point = unsharedMountOf(await realpath(hostPath), table);
    if (point === undefined) continue;
    const text = `path ${hostPath} is mounted on ${point} but it is not a shared mount (mount --make-rshared ${point})`;
    throw new RuntimeError('ERR_CREATE_CONTAINER', text);
  }
}

/**
 * Where the file system of a path is mounted, unless that mount is shared. `table` is in the form of
 * proc_pid_mountinfo(5).
 */
export function unsharedMountOf(path: string, table: string): string | undefined {
  let [nearest, isShared] = ['', false];
  for (const line of table.split('\n')) {
    const [, , , , escaped, , ...tags] = (line.split(' - ')[0] ?? '').split(' ');
    const point = escaped?.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));
    if (!point || point.length < nearest.length || !`${path}/`.startsWith(point === '/' ? '/' : `${point}/`)) continue;
    [nearest, isShared] = [point, tags.some((tag) => tag.startsWith('shared:'))];
  }
  return isShared || nearest === '' ? undefined : nearest;
}
