/** Which paths of the machines a source may be given one by one. Pure. */
import type { AllowedPath } from '../api/skein/machine-access.js';

/** Every source may read these. */
export const TIME_ZONE: readonly AllowedPath[] = ['/etc/localtime', '/etc/timezone', '/usr/share/zoneinfo'].map(
  (path) => ({ path, isReadOnly: true }),
);

const SEALED = ['/proc', '/sys', '/dev', '/run', '/var/run', '/boot', '/root', '/etc/skein', '/etc/ssh', '/etc/shadow'];
const OF_RUNTIMES = ['/var/lib/skein', '/var/lib/docker', '/var/lib/containerd', '/var/lib/kubelet'];
const SYSTEM = ['/etc', '/usr', '/bin', '/sbin', '/lib', '/lib64', '/var/spool'];

export const isWithin = (path: string, directory: string): boolean =>
  `${path}/`.startsWith(directory === '/' ? '/' : `${directory}/`);

/** Whether the path is well known to make its user root. This guards against a slip, and the list is not complete. */
export const givesRoot = ({ path, isReadOnly }: AllowedPath): boolean =>
  [...SEALED, ...OF_RUNTIMES, ...(isReadOnly ? [] : SYSTEM)].some((one) => isWithin(path, one) || isWithin(one, path));
