/**
 * When a node is short of something: the signals of node-pressure eviction, their thresholds as text
 * (`memory.available<100Mi,nodefs.available<10%`), and which of them are passed.
 */
import { parseQuantity, QuantityError } from '../../../api/quantity.js';

export const SIGNALS = [
  'memory.available',
  'nodefs.available',
  'nodefs.inodesFree',
  'imagefs.available',
  'imagefs.inodesFree',
  'pid.available',
] as const;
export type Signal = (typeof SIGNALS)[number];

export type PressureCondition = 'MemoryPressure' | 'DiskPressure' | 'PIDPressure';

export interface Reading {
  readonly available: number;
  readonly capacity: number;
}

/** What cannot be read is missing, and nothing is concluded from it. */
export type Readings = Partial<Readonly<Record<Signal, Reading>>>;

/** Passed when less is available than each of the two that is given. */
export interface Threshold {
  readonly signal: Signal;
  /** A share of the capacity, 0 to 1. */
  readonly share: number | undefined;
  /** Bytes, inodes or processes. */
  readonly amount: number | undefined;
}

/** The text is no list of thresholds. */
export class ThresholdError extends Error {
  readonly code = 'ERR_THRESHOLD';
}

export function conditionOf(signal: Signal): PressureCondition {
  if (signal === 'memory.available') return 'MemoryPressure';
  return signal === 'pid.available' ? 'PIDPressure' : 'DiskPressure';
}

/** The resource that upstream names in its messages. */
export function resourceOf(signal: Signal): 'memory' | 'ephemeral-storage' | 'inodes' | 'pids' {
  if (signal === 'memory.available') return 'memory';
  if (signal === 'pid.available') return 'pids';
  return signal.endsWith('inodesFree') ? 'inodes' : 'ephemeral-storage';
}

/** `SIGNAL<AMOUNT`, `SIGNAL<SHARE%`, or both joined by `&`; commas between signals. Throws {@link ThresholdError}. */
export function parseThresholds(text: string): Threshold[] {
  const thresholds = text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '')
    .map(parseThreshold);
  const twice = thresholds.find(({ signal }, i) => thresholds.findIndex((one) => one.signal === signal) !== i);
  if (twice) throw new ThresholdError(`"${twice.signal}" is there twice`);
  return thresholds;
}

function parseThreshold(text: string): Threshold {
  const at = text.indexOf('<');
  const name = text.slice(0, Math.max(0, at)).trim();
  const signal = SIGNALS.find((one) => one === name);
  if (!signal) throw new ThresholdError(`"${text}" does not begin with one of ${SIGNALS.join(', ')} and a "<"`);
  let share: number | undefined;
  let amount: number | undefined;
  for (const value of text.slice(at + 1).split('&')) {
    const percent = /^\s*(\d+(?:\.\d+)?)%\s*$/.exec(value)?.[1];
    if (percent === undefined) amount = amountOf(value.trim(), text);
    else share = Number(percent) / 100;
  }
  if (share !== undefined && (share <= 0 || share >= 1)) {
    throw new ThresholdError(`the percentage in "${text}" must be between 0% and 100%`);
  }
  return { signal, share, amount };
}

function amountOf(value: string, text: string): number {
  try {
    const amount = parseQuantity(value).value;
    if (amount > 0) return amount;
  } catch (error) {
    if (!(error instanceof QuantityError)) throw error;
  }
  throw new ThresholdError(`"${value}" in "${text}" must be a share such as 10% or an amount such as 100Mi`);
}

/** Less than this must be available for the threshold to be passed. */
export function limitOf({ share, amount }: Threshold, capacity: number): number {
  return Math.min(share === undefined ? Infinity : share * capacity, amount ?? Infinity);
}

export function passed(threshold: Threshold, readings: Readings): boolean {
  const reading = readings[threshold.signal];
  return reading !== undefined && reading.available < limitOf(threshold, reading.capacity);
}
