/**
 * Which versions of a volume's Lease this machine wrote. The `renewTime` of each write is noted on the disk before it
 * is sent.
 *
 * A Lease with any other `renewTime` was written by a clone. And if the disk knows the Lease's `renewTime` after a
 * boot, nobody has renewed since before that boot, so the uptime counts as time waited. A receipt that a power failure
 * loses costs only that head start.
 *
 * A renewal does not wait for a slow disk. If the agent is killed before the disk has caught up, the next one takes the
 * Lease for a clone's and acquires it again, which restarts the writers. Only a change of the unfenced mark waits.
 */
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { errorText, type Logger } from '../../base/log.js';
import { checkVolumeName } from '../pool/volume-pool.js';

export interface Receipt {
  /**
   * The times in milliseconds of the last two successful writes (a read may overlap a renewal), then of writes whose
   * outcome is unknown.
   */
  readonly times: readonly number[];
  /** The Lease is marked as unfenced, and no write that removes the mark has been sent. */
  readonly isUnfenced: boolean;
}

export interface ReceiptStore {
  read(volume: string): Promise<Receipt | undefined>;
  /** Undefined removes it. */
  write(volume: string, receipt: Receipt | undefined): Promise<void>;
}

/**
 * If a write that was dropped from the list succeeded after all, the holder takes it for a clone's, stops, and acquires
 * the Lease again.
 */
const MAX_TIMES = 16;
/** How long a renewal waits for the disk. */
const PATIENCE_MS = 250;

/** The caller makes one change of a volume's receipt at a time. */
export class Receipts {
  private readonly known = new Map<string, Receipt | undefined>();
  /** The writes that no caller waits for, which go on until the disk has the newest receipt. */
  private readonly saving = new Map<string, { next: Receipt | undefined; done?: Promise<void> }>();

  constructor(
    private readonly store: ReceiptStore,
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
  ) {}

  async of(volume: string): Promise<Receipt | undefined> {
    if (!this.known.has(volume)) {
      const stored = await this.store.read(volume);
      if (!this.known.has(volume)) this.known.set(volume, stored);
    }
    return this.known.get(volume);
  }

  /** Called before a write. `atMs` is undefined for a write that keeps the `renewTime`. */
  async asking(volume: string, atMs: number | undefined, staysUnfenced: boolean): Promise<void> {
    const before = await this.of(volume);
    const times = [...(before?.times ?? []), ...(atMs === undefined ? [] : [atMs])];
    if (times.length > MAX_TIMES) times.splice(2, 1);
    const wasUnfenced = before?.isUnfenced === true;
    if (wasUnfenced && !staysUnfenced) return this.set(volume, { times, isUnfenced: false });
    const receipt = { times, isUnfenced: wasUnfenced };
    this.known.set(volume, receipt);
    const behind = this.saving.get(volume);
    if (behind) behind.next = receipt;
    else await waitAtMost(this.deps.clock, PATIENCE_MS, this.saveUntilCurrent(volume, receipt));
  }

  /** Resolves when the disk has every receipt. */
  async saved(): Promise<void> {
    for (const { done } of this.saving.values()) await done;
  }

  /** The write was refused, so it never takes effect. */
  refused(volume: string, atMs: number): void {
    const receipt = this.known.get(volume);
    const at = receipt?.times.lastIndexOf(atMs) ?? -1;
    if (receipt && at >= 0) this.known.set(volume, { ...receipt, times: receipt.times.toSpliced(at, 1) });
  }

  async confirmed(volume: string, atMs: number, isUnfenced: boolean): Promise<void> {
    const receipt = { times: [atMs, ...(this.known.get(volume)?.times.slice(0, 1) ?? [])], isUnfenced };
    // The disk has this time already, or is about to get it.
    if (this.known.get(volume)?.isUnfenced === isUnfenced) this.known.set(volume, receipt);
    else await this.set(volume, receipt);
  }

  /** No version of the Lease is this machine's any more. */
  disown(volume: string): Promise<void> {
    return this.set(volume, { times: [], isUnfenced: false });
  }

  async forget(volume: string): Promise<void> {
    await this.saving.get(volume)?.done;
    this.known.delete(volume);
    await this.store.write(volume, undefined);
  }

  private saveUntilCurrent(volume: string, first: Receipt): Promise<void> {
    const state: { next: Receipt | undefined; done?: Promise<void> } = { next: first };
    this.saving.set(volume, state);
    const work = async () => {
      for (let receipt = state.next; receipt; receipt = state.next) {
        state.next = undefined;
        await this.save(volume, receipt, false);
      }
      this.saving.delete(volume);
    };
    return (state.done = work());
  }

  private async set(volume: string, receipt: Receipt): Promise<void> {
    await this.saving.get(volume)?.done;
    await this.save(volume, receipt, this.known.get(volume)?.isUnfenced === true && !receipt.isUnfenced);
    this.known.set(volume, receipt);
  }

  /**
   * A full disk must not cost the Lease, and no receipt is better than an old one. Throws only if the disk would go on
   * saying "unfenced".
   */
  private async save(volume: string, receipt: Receipt, removesMark: boolean): Promise<void> {
    try {
      await this.store.write(volume, receipt);
    } catch (error) {
      this.deps.log.debug('failed to save the receipt of a volume lease', { volume, error: errorText(error) });
      await this.store.write(volume, undefined).catch((failure: unknown) => {
        if (removesMark) throw failure;
      });
    }
  }
}

export function receiptFiles(dataDir: string): ReceiptStore {
  const directory = join(dataDir, 'volumes', 'receipts');
  const fileOf = (volume: string) => {
    checkVolumeName(volume);
    return join(directory, volume);
  };
  return {
    async read(volume) {
      try {
        const value: unknown = JSON.parse(await readFile(fileOf(volume), 'utf8'));
        if (!isRecord(value) || !Array.isArray(value['times'])) return undefined;
        return { times: value['times'].map(Number), isUnfenced: value['isUnfenced'] === true };
      } catch (error) {
        if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
        throw error;
      }
    },
    async write(volume, receipt) {
      const file = fileOf(volume);
      if (!receipt) return rm(file, { force: true });
      await mkdir(directory, { recursive: true, mode: 0o700 });
      const temporary = join(directory, `.${volume}`);
      await writeFile(temporary, JSON.stringify(receipt));
      await rename(temporary, file);
    },
  };
}
