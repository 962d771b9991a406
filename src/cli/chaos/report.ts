/** What `skein chaos` found, as text. Pure. */
import { columns } from '../printers/columns.js';
import type { Action } from './targets.js';

export interface Blow {
  readonly peer: string;
  readonly action: Action;
  /** RFC 3339. */
  readonly time: string;
  /** Longest time without an acknowledged write through another peer, in milliseconds. */
  readonly gapMs: number;
  /** Writes through other peers that failed. */
  readonly failed: number;
  /**
   * The time from the fault (for a cut or a pause, from its end) until all peers answered as one cluster again; null if
   * they never did.
   */
  readonly wholeMs: number | null;
}

export interface ChaosReport {
  readonly blows: readonly Blow[];
  readonly writes: { readonly acknowledged: number; readonly failed: number };
  /** Descriptions of what was lost. */
  readonly lost: readonly string[];
  /** Why the peers are not whole at the end; null when they are. */
  readonly notWhole: string | null;
}

/** A run has passed when nothing acknowledged was lost and all peers are back. */
export const hasPassed = ({ lost, notWhole }: ChaosReport): boolean => lost.length === 0 && notWhole === null;

const seconds = (ms: number | null) => (ms === null ? 'never' : `${(ms / 1000).toFixed(2)} s`);
const many = (count: number, what: string) => `${count} ${what}${count === 1 ? '' : 's'}`;

export function reportText(report: ChaosReport): string {
  const { blows, writes, lost, notWhole } = report;
  const rows = blows.map(({ peer, action, time, gapMs, failed, wholeMs }) => [
    time,
    action,
    peer,
    seconds(gapMs),
    String(failed),
    seconds(wholeMs),
  ]);
  const header = ['TIME', 'FAULT', 'PEER', 'OTHERS WAITED', 'FAILED AT OTHERS', 'RECOVERED AFTER'];
  const longest = Math.max(0, ...blows.map(({ gapMs }) => gapMs));
  const atOthers = blows.reduce((sum, { failed }) => sum + failed, 0);
  const faults = many(blows.length, 'fault');
  const lines = [
    `${many(writes.acknowledged, 'write')} succeeded, and ${lost.length} of them ${lost.length === 1 ? 'was' : 'were'} lost.`,
    `${many(atOthers, 'write')} failed at the other peers during a fault. Their clients waited at most ${seconds(longest)}.`,
    `${many(writes.failed - atOthers, 'write')} failed at the peer that was down, as expected, or between faults.`,
    ...lost.map((text) => `Lost: ${text}`),
    ...(notWhole === null ? [] : [`The cluster did not recover: ${notWhole}`]),
    '',
    hasPassed(report)
      ? `PASSED: the cluster recovered from ${faults}, and lost no write that it had acknowledged.`
      : `FAILED: ${lost.length > 0 ? 'writes that the cluster had acknowledged were lost' : 'not all peers came back'}.`,
  ];
  return `${columns([header, ...rows])}\n${lines.join('\n')}\n`;
}
