/** What is wrong with one node. Pure. */
import type { Node } from '../types/core-v1.js';
import { timeOf, type Finding } from './trouble.js';

export interface NodeFinding extends Finding {
  /** The type of the condition that shows it, or `Cordoned`. */
  readonly condition: string;
}

/** Conditions that mean trouble when they are `True`. */
const CONDITIONS = new Map<string, readonly [what: string, wayOut: string]>([
  ['MemoryPressure', ['has memory pressure', 'Give pods limits, move some elsewhere, or add memory.']],
  ['DiskPressure', ['has disk pressure', 'Remove what is not needed from its disks.']],
  ['PIDPressure', ['has PID pressure', 'Look for a pod that keeps forking.']],
  ['RebootFailed', ['could not be rebooted', 'Remove the cause, then run `skein reboot` for it again.']],
  ['skein.dev/StoreDamaged', ['found its store damaged', 'Check its disk; `skein status` reports what was salvaged.']],
  [
    'skein.dev/Minority',
    [
      'is in a partition without a majority',
      'Bring the missing machines back; gone for good: `skein peer remove NAME`.',
    ],
  ],
]);

export const unreachable = (name: string): Finding => ({
  what: 'does not answer',
  why: 'The machine is off, its agent has stopped, or the network to it is cut. Its pods are replaced elsewhere.',
  wayOut: `Bring it back. Gone for good: \`skein peer remove ${name}\`.`,
  tone: 'bad',
});

/** Returns the most important finding first. */
export function nodeTroubles({ metadata, spec, status }: Node): NodeFinding[] {
  const conditions = status?.conditions ?? [];
  const found: NodeFinding[] = [];
  const ready = conditions.find(({ type }) => type === 'Ready');
  if (ready?.status !== 'True')
    found.push({
      ...unreachable(metadata.name ?? ''),
      ...(ready?.status === 'Unknown'
        ? {}
        : { what: 'is not ready', why: ready?.message ?? 'Its agent has not reported a status yet.' }),
      condition: 'Ready',
      said: ready?.message,
      sinceMs: timeOf(ready?.lastTransitionTime),
    });
  for (const { type, status: is, reason, message, lastTransitionTime } of conditions) {
    const [what, wayOut] = CONDITIONS.get(type) ?? [];
    if (is !== 'True' || what === undefined || wayOut === undefined) continue;
    const sinceMs = timeOf(lastTransitionTime);
    const said = type === 'RebootFailed' ? reason : undefined;
    found.push({ condition: type, what, why: message ?? type, wayOut, said, sinceMs, tone: 'bad' });
  }
  if (spec?.unschedulable)
    found.push({
      condition: 'Cordoned',
      what: 'takes no new pods',
      why: 'Somebody cordoned it.',
      wayOut: 'Uncordon it when the work there is done.',
      tone: 'busy',
    });
  return found;
}
