/**
 * The amounts that every decision reads of hundreds of nodes, side by side in memory with those of other nodes. As
 * fields of objects they lie all over the heap, and in a large cluster waiting for them is half of a decision.
 */
import type { Resources } from './resources.js';

/** What a node has and what of it is taken. */
export interface Room {
  readonly allocatable: Resources;
  readonly requested: Resources;
  readonly podCount: number;
  readonly maxPods: number;
}

const [CPU, MEMORY, TAKEN_CPU, TAKEN_MEMORY, SCORED_CPU, SCORED_MEMORY, FREE_STORAGE, FREE_PODS] = [
  0, 1, 2, 3, 4, 5, 6, 7,
];
const ROW = 8;
/** The rows per table. A table is freed when all of its nodes are gone. */
const ROWS = 64;
let newest = new Float64Array(0);
let used = 0;

export class NodeAmounts {
  private readonly table: Float64Array;
  private readonly row: number;

  constructor() {
    if (used === newest.length) [newest, used] = [new Float64Array(ROWS * ROW), 0];
    this.table = newest;
    this.row = used;
    used += ROW;
  }

  get cpu(): number {
    return this.at(CPU);
  }

  get memory(): number {
    return this.at(MEMORY);
  }

  get takenCpu(): number {
    return this.at(TAKEN_CPU);
  }

  get takenMemory(): number {
    return this.at(TAKEN_MEMORY);
  }

  get scoredCpu(): number {
    return this.at(SCORED_CPU);
  }

  get scoredMemory(): number {
    return this.at(SCORED_MEMORY);
  }

  /** Also returns false if these amounts are not enough to decide. */
  surelyHolds(requests: Resources): boolean {
    return (
      requests.scalars === undefined &&
      this.at(FREE_PODS) >= 1 &&
      requests.cpu <= this.cpu - this.takenCpu &&
      requests.memory <= this.memory - this.takenMemory &&
      requests.ephemeralStorage <= this.at(FREE_STORAGE)
    );
  }

  /** Called after every change. */
  protected note({ allocatable, requested, podCount, maxPods }: Room): void {
    const { table, row } = this;
    table[row + CPU] = allocatable.cpu;
    table[row + MEMORY] = allocatable.memory;
    table[row + TAKEN_CPU] = requested.cpu;
    table[row + TAKEN_MEMORY] = requested.memory;
    table[row + SCORED_CPU] = requested.scoredCpu;
    table[row + SCORED_MEMORY] = requested.scoredMemory;
    table[row + FREE_STORAGE] = allocatable.ephemeralStorage - requested.ephemeralStorage;
    table[row + FREE_PODS] = maxPods - podCount;
  }

  private at(column: number): number {
    return this.table[this.row + column] as number;
  }
}
