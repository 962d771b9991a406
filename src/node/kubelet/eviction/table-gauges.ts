/** The gauges of the kernel's tables: processes, open files, inotify watches and conntrack entries. */
import { createReadStream, watch } from 'node:fs';
import { readdir, readlink, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import type { Cgroups } from './cgroups.js';
import { kernelNumber, kernelText, rowsOf, sum } from './kernel-files.js';
import { processRoom } from './machine-readings.js';
import type { MeteredPod } from './pod-meter.js';
import type { Gauge } from './shortage-watch.js';

/** A table is exhausted from this share of its size. */
const FULL = 0.9;
/** From this share, a pod that has half of a table is named. */
const TIGHT = 0.7;
/** The share of an exhausted table from which a pod is its cause. */
const LARGE = 0.1;

/** A pod that leaks processes may stop at its own limit, before the machine passes an eviction threshold. */
export const processGauge = (cgroups: Cgroups): Gauge => ({
  shortage: 'ShortOfProcesses',
  look() {
    const tight = processRoom(cgroups).filter(({ available, capacity }) => capacity - available > TIGHT * capacity);
    const capacity = Math.min(...tight.map((one) => one.capacity));
    if (tight.length === 0) return undefined;
    return {
      least: capacity / 2,
      measure: ({ containers }) => sum(containers.map((one) => cgroups.tasks(one))),
      describe: (count) => `used the most: ${count} processes and threads, of ${capacity}.`,
    };
  },
});

async function sumOverProcesses(
  cgroups: Cgroups,
  { containers }: MeteredPod,
  count: (folder: string) => Promise<number>,
) {
  let total = 0;
  // A process may exit meanwhile.
  for (const pid of containers.flatMap((one) => cgroups.processes(one)))
    total += await count(join(cgroups.proc, String(pid))).catch(() => 0);
  return total;
}

/** Since Linux 6.2 the directory's size is their number, which spares listing a million of them. */
const openFiles = async (process: string) =>
  (await stat(join(process, 'fd'))).size || (await readdir(join(process, 'fd'))).length;

/** One process stops at its own limit, before the table is full. A full table crashes the programs of other pods. */
export const openFilesGauge = (cgroups: Cgroups): Gauge => ({
  shortage: 'ShortOfOpenFiles',
  look() {
    // The second figure is always 0.
    const [used = 0, , capacity = Infinity] = (rowsOf(kernelText(join(cgroups.proc, 'sys/fs/file-nr')))[0] ?? []).map(
      Number,
    );
    if (used < TIGHT * capacity) return undefined;
    const isExhausted = used >= FULL * capacity;
    return {
      isExhausted,
      least: isExhausted ? LARGE * capacity : capacity / 2,
      // Processes that have inherited one file each count it.
      eviction: isExhausted ? { least: capacity / 2, plausible: 1.25 * used, resource: 'open-files' } : undefined,
      measure: (pod) => sumOverProcesses(cgroups, pod, openFiles),
      describe: (count) => `used the most: ${count} open files, of ${capacity}.`,
    };
  },
});

/** Programs open their inotify instances early, so only the first descriptors of a process are searched. */
const SEARCHED_DESCRIPTORS = 1_024;

async function watchesOf(process: string): Promise<number> {
  let lines = 0;
  const descriptors = (await readdir(join(process, 'fd'))).filter((name) => Number(name) < SEARCHED_DESCRIPTORS);
  for (const name of descriptors) {
    if ((await readlink(join(process, 'fd', name)).catch(() => '')) !== 'anon_inode:inotify') continue;
    for await (const text of createReadStream(join(process, 'fdinfo', name), 'latin1'))
      lines += String(text).split('inotify wd:').length - 1;
  }
  return lines;
}

/** The kernel shows no count of watches, so this tries to add one. The limit is per user, and pods share root's. */
function lacksWatches(path: string): boolean {
  try {
    watch(path).close();
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOSPC';
  }
}

export const inotifyGauge = (cgroups: Cgroups): Gauge => ({
  shortage: 'ShortOfInotifyWatches',
  look() {
    if (!lacksWatches(join(cgroups.proc, 'version'))) return undefined;
    const limits = ['fs/inotify/max_user_watches', 'user/max_inotify_watches'];
    const capacity = Math.min(...limits.map((name) => kernelNumber(join(cgroups.proc, 'sys', name)) || Infinity));
    return {
      isExhausted: true,
      least: LARGE * capacity,
      measure: (pod) => sumOverProcesses(cgroups, pod, watchesOf),
      describe: (count) => `used the most: ${count} inotify watches, of ${capacity}.`,
    };
  },
});

/** The table is listed in the order of a hash, so its beginning is a fair sample. */
const SAMPLE_BYTES = 512 * 1024;

export async function sampleFlows(proc: string, command: Command): Promise<string[]> {
  let text = '';
  try {
    for await (const part of createReadStream(join(proc, 'net/nf_conntrack'), {
      encoding: 'latin1',
      end: SAMPLE_BYTES,
    }))
      text += String(part);
  } catch {
    // Some kernels are built without that file.
    const listed = command.run('sh', ['-c', `conntrack -L | head -c ${SAMPLE_BYTES}`]);
    text = (await listed.catch(() => undefined))?.stdout ?? '';
  }
  return text.split('\n').filter((line) => line !== '');
}

export const conntrackGauge = (cgroups: Cgroups, command: Command): Gauge => ({
  shortage: 'ShortOfConntrackEntries',
  look() {
    const read = (name: string) => kernelNumber(join(cgroups.proc, 'sys/net/netfilter', `nf_conntrack_${name}`));
    const used = read('count');
    const capacity = read('max');
    if (!(capacity > 0 && used >= FULL * capacity)) return undefined;
    let sample: Promise<string[]> | undefined;
    return {
      isExhausted: true,
      least: LARGE * capacity,
      async measure({ pod }) {
        const flows = await (sample ??= sampleFlows(cgroups.proc, command));
        // A pod in the host's network cannot be told from the machine's other programs.
        const addresses = pod.spec?.hostNetwork ? [] : (pod.status?.podIPs ?? []).map(({ ip }) => `src=${ip} `);
        const opened = (flow: string) => addresses.some((one) => flow.startsWith(one, flow.indexOf('src=')));
        // Of two pods that talk to each other, the one that opens the connections is the cause.
        const share = (flow: string) => (opened(flow) ? 1 : addresses.some((one) => flow.includes(one)) ? 0.5 : 0);
        return (used * sum(flows.map(share))) / Math.max(1, flows.length);
      },
      describe: () => `had the most connections, while the table of ${capacity} entries was nearly full.`,
    };
  },
});
