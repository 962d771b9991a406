/**
 * Agents compile little (frugal-memory.ts), which is right while they start and rest. One that is busy for longer runs the same code over and
 * over: optimized as soon as Node.js usually does, a write takes a third less of the processor.
 */
import { setFlagsFromString } from 'node:v8';
import type { Cancel, Clock } from '../base/clock.js';
import { compileLess } from './frugal-memory.js';

/** Node.js' defaults of what `compileLess` changes, by its major version. */
const USUAL: Readonly<Record<string, string>> = {
  20: '--interrupt-budget=67584',
  24: '--invocation-count-for-turbofan=3000',
};

const LOOK_MS = 1_000;
/** A process is busy that takes so much of one processor; one that rests takes a third of it at most. */
const BUSY_SHARE = 0.15;
/** So many looks in a row: longer than a start, or thirty pods, take. */
const BUSY_LOOKS = 5;

export interface Compiling {
  /** Processor time of this process, in milliseconds. */
  cpuMs(): number;
  more(): void;
  less(): void;
}

const thisProcess: Compiling = {
  cpuMs: () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  },
  more: () => {
    const usual = USUAL[process.versions.node.split('.', 1)[0] ?? ''];
    if (usual) setFlagsFromString(usual);
  },
  less: compileLess,
};

/** From now on, until cancelled. */
export function compileWhatIsBusy(clock: Clock, compiling: Compiling = thisProcess): Cancel {
  let [atMs, cpuMs] = [clock.monotonicMs(), compiling.cpuMs()];
  /** Looks in a row that found it busy, or at rest once it was busy. */
  let looks = 0;
  let isBusy = false;
  return clock.interval(LOOK_MS, () => {
    const [nowMs, usedMs] = [clock.monotonicMs(), compiling.cpuMs()];
    const isNow = usedMs - cpuMs >= (nowMs - atMs) * BUSY_SHARE;
    [atMs, cpuMs] = [nowMs, usedMs];
    looks = isNow === isBusy ? 0 : looks + 1;
    if (looks < BUSY_LOOKS) return;
    looks = 0;
    isBusy = isNow;
    if (isBusy) compiling.more();
    else compiling.less();
  });
}
