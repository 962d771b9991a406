/** Finds a pod that took the machine's memory so fast that the kernel killed it between two readings. */
import { join } from 'node:path';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import type { Container } from '../../runtime/runtime.js';
import type { Cgroups } from './cgroups.js';
import { fieldOf, kernelText, sum } from './kernel-files.js';
import { memoryRoom } from './machine-readings.js';
import type { Gauge } from './shortage-watch.js';
import { bytesOf } from './usage.js';

/** How long after a kill the runtime of an overloaded machine may take to report the container's end. */
const RECENT_MS = 120_000;

function limitOf({ spec }: Pod, name: string): number {
  const container = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].find((one) => one.name === name);
  const own = bytesOf(container?.resources?.limits?.['memory'] ?? 0);
  return own || bytesOf(spec?.resources?.limits?.['memory'] ?? 0) || Infinity;
}

export function oomGauge(cgroups: Cgroups, clock: Clock): Gauge {
  let kills: number | undefined;
  let killedMs = -Infinity;
  /** The kills in each running container that have been counted, and when the last was found. */
  let counted = new Map<string, { readonly kills: number; readonly atMs: number }>();
  return {
    shortage: 'ShortOfMemory',
    look(nowMs) {
      const total = fieldOf(kernelText(join(cgroups.proc, 'vmstat')), 'oom_kill');
      if (total > (kills ?? total)) killedMs = nowMs;
      kills = total;
      if (nowMs - killedMs > RECENT_MS) return undefined;
      const capacity = Math.min(...memoryRoom(cgroups).map((room) => room.capacity));
      const before = counted;
      counted = new Map();
      /** The milliseconds since the container's last kill. */
      const ageOf = (container: Container): number => {
        const { id, reason, finishedAtMs } = container;
        const folder = cgroups.of(container, 'memory');
        if (folder === undefined) return reason === 'OOMKilled' ? clock.nowMs() - finishedAtMs : Infinity;
        // On cgroup v1 the kernel kills one process, and the container may go on.
        const now = sum(
          ['memory.oom_control', 'memory.events'].map((name) => fieldOf(kernelText(join(folder, name)), 'oom_kill')),
        );
        const last = before.get(id) ?? { kills: 0, atMs: -Infinity };
        const newest = now > last.kills ? { kills: now, atMs: nowMs } : last;
        counted.set(id, newest);
        return nowMs - newest.atMs;
      };
      return {
        least: 1,
        // The kernel goes on killing until the cause is gone, so the last kill counts most. A container that reached
        // its own limit took nothing from others.
        measure: ({ pod, containers }) =>
          RECENT_MS - Math.min(...containers.filter(({ name }) => limitOf(pod, name) >= capacity).map(ageOf)),
        describe: () => 'had a process killed by the kernel, because the machine ran out of memory.',
      };
    },
  };
}
