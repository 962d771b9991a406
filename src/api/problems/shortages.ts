/**
 * The resources that a machine can run short of. Its agent reports each as a node fault, whose cause names the pod that
 * uses most of the resource.
 */
import type { ConditionRule } from './problem.js';

export const SHORTAGES = {
  ShortOfMemory: [
    'warning',
    'is short of memory',
    'Set `resources.limits.memory` for the pod that uses too much, move pods elsewhere, or add memory.',
  ],
  ShortOfProcesses: [
    'warning',
    'is short of processes',
    'Repair the program that leaks processes or threads. `ps -eo nlwp,pid,comm --sort=-nlwp` there lists them.',
  ],
  ShortOfDiskSpace: [
    'warning',
    'is short of disk space',
    'Free space there, or enlarge the disk. `resources.limits.ephemeral-storage` limits what a pod writes outside its claims.',
  ],
  ShortOfInodes: [
    'warning',
    'is short of inodes',
    'Remove files there (`df -i` shows the disk), and repair the program that makes so many.',
  ],
  ShortOfCPU: [
    'warning',
    'is short of CPU',
    'Set `resources.limits.cpu` for that pod, or `resources.requests.cpu` if it needs that much.',
  ],
  ShortOfDiskBandwidth: [
    'warning',
    'is short of disk bandwidth',
    'Slow that pod down, or move it to a machine with a faster disk. No field of a pod limits its disk bandwidth.',
  ],
  ShortOfOpenFiles: [
    'warning',
    'is short of open files',
    'Repair the program that leaks them, or raise `fs.file-max` there with sysctl.',
  ],
  ShortOfInotifyWatches: [
    'warning',
    'is short of inotify watches',
    'Watch fewer files, or raise `fs.inotify.max_user_watches` there with sysctl.',
  ],
  ShortOfConntrackEntries: [
    'warning',
    'is short of conntrack entries',
    'Reuse connections, or raise `net.netfilter.nf_conntrack_max` there with sysctl.',
  ],
  LogFlood: [
    'warning',
    'is flooded with logs',
    'Make that pod print less. Its logs rotate quickly, and `skein logs` and collectors may miss lines.',
  ],
} as const satisfies Record<string, ConditionRule>;

export type Shortage = keyof typeof SHORTAGES;

/** The shortages that explain each of Kubernetes' pressure conditions. */
export const PRESSURE_CAUSES: ReadonlyMap<string, readonly Shortage[]> = new Map([
  ['MemoryPressure', ['ShortOfMemory']],
  ['DiskPressure', ['ShortOfDiskSpace', 'ShortOfInodes']],
  ['PIDPressure', ['ShortOfProcesses']],
]);
