/**
 * Shared memory in which the agent thread shows what it is working on. The watchdog reads it from another thread, so it
 * needs no cooperation from a thread that is stuck, and can still read it after that thread has run out of memory.
 *
 * One writer, one reader, no locks: each number is one aligned 8-byte cell, and a label is valid if its run's id is the
 * same before and after it was read.
 */

/** Runs that can be shown at once, and the bytes of a label. Work beyond either limit runs without attribution. */
export const SLOTS = 512;
const LABEL_BYTES = 2_048;

const BEATS = 0;
const ENTRIES = 1;
const LAST_SLOT = 2;
const INSIDE = 3;
const HEAP_USED = 4;
const SLOTS_USED = 5;
const HEADER_CELLS = 6;

const RUN_ID = 0;
const RETAINED = 1;
const LABEL_LENGTH = 2;
const SLOT_CELLS = 3;

const CELLS = HEADER_CELLS + SLOTS * SLOT_CELLS;
const cellOf = (slot: number, field: number) => HEADER_CELLS + slot * SLOT_CELLS + field;

/** One execution of one work item, from its start until its promise settles. */
export interface RunView {
  readonly id: number;
  readonly slot: number;
  /** The growth of the heap during the run's finished steps. */
  readonly retainedBytes: number;
}

export interface BoardView {
  /** Rises as long as the event loop turns. */
  readonly beats: number;
  /** Rises each time a run gets the thread. */
  readonly entries: number;
  /** The run that had the thread last, unless it has ended. */
  readonly last: RunView | undefined;
  /** Whether that run has the thread now. */
  readonly inside: boolean;
  /** Measured before the current step began. */
  readonly heapUsedBytes: number;
  /** The unfinished run that has grown the heap most. */
  readonly largest: RunView | undefined;
}

export class WorkBoard {
  private readonly cells: Float64Array;
  private readonly labels: Buffer;

  constructor(readonly memory = new SharedArrayBuffer(CELLS * 8 + SLOTS * LABEL_BYTES)) {
    this.cells = new Float64Array(memory, 0, CELLS);
    this.labels = Buffer.from(memory, CELLS * 8);
  }

  beat(): void {
    this.cells[BEATS] = this.cell(BEATS) + 1;
  }

  setHeapUsed(bytes: number): void {
    this.cells[HEAP_USED] = bytes;
  }

  /** False if the label is too long. `id` is greater than 0. */
  open(slot: number, id: number, label: string): boolean {
    const length = this.labels.write(label, slot * LABEL_BYTES, LABEL_BYTES);
    // A character of up to four bytes may have been left out.
    if (length > LABEL_BYTES - 4) return false;
    if (slot >= this.cell(SLOTS_USED)) this.cells[SLOTS_USED] = slot + 1;
    this.cells[cellOf(slot, LABEL_LENGTH)] = length;
    this.cells[cellOf(slot, RETAINED)] = 0;
    this.cells[cellOf(slot, RUN_ID)] = id;
    return true;
  }

  close(slot: number): void {
    this.cells[cellOf(slot, RUN_ID)] = 0;
  }

  setRetained(slot: number, bytes: number): void {
    this.cells[cellOf(slot, RETAINED)] = bytes;
  }

  enter(slot: number): void {
    this.cells[LAST_SLOT] = slot;
    this.cells[INSIDE] = 1;
    this.cells[ENTRIES] = this.cell(ENTRIES) + 1;
  }

  leave(): void {
    this.cells[INSIDE] = 0;
  }

  read(): BoardView {
    let largest: RunView | undefined;
    for (let slot = 0; slot < this.cell(SLOTS_USED); slot++) {
      if (this.cell(cellOf(slot, RETAINED)) > (largest?.retainedBytes ?? 0)) largest = this.runAt(slot) ?? largest;
    }
    return {
      beats: this.cell(BEATS),
      entries: this.cell(ENTRIES),
      last: this.runAt(this.cell(LAST_SLOT)),
      inside: this.cell(INSIDE) === 1,
      heapUsedBytes: this.cell(HEAP_USED),
      largest,
    };
  }

  /** Undefined once the run has ended. */
  labelOf({ slot, id }: RunView): string | undefined {
    const start = slot * LABEL_BYTES;
    const label = this.labels.toString('utf8', start, start + this.cell(cellOf(slot, LABEL_LENGTH)));
    return this.runAt(slot)?.id === id ? label : undefined;
  }

  private runAt(slot: number): RunView | undefined {
    const id = this.cell(cellOf(slot, RUN_ID));
    return id === 0 ? undefined : { id, slot, retainedBytes: this.cell(cellOf(slot, RETAINED)) };
  }

  private cell(index: number): number {
    return this.cells[index] ?? 0;
  }
}
