import { release, version } from 'node:os';
import { readKernelFile } from './disk-progress.js';

/** The kernel's release, and then the texts in which Debian and Ubuntu give its true patch level. */
export const kernelVersions = (): string => [release(), version(), readKernelFile('/proc/version_signature')].join(' ');
