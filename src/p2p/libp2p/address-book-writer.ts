/**
 * Keeps the address book in sync with the peers that the dialer knows. A machine that cannot be dialled depends on it
 * after a restart.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { AddressBook, AddressBookEntry } from './admission.js';

/** Changes within this time are saved together, in milliseconds. */
const DELAY_MS = 1_000;
/** The retry interval after a failed save, in milliseconds. */
const RETRY_MS = 30_000;

export class AddressBookWriter {
  /** What the book holds, as text. */
  private held = '';
  private isOpen = false;
  private cancel: Cancel | undefined;
  private saving: Promise<void> = Promise.resolve();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly book: AddressBook,
    private readonly known: () => readonly AddressBookEntry[],
  ) {}

  /**
   * Tells what the book holds. Resolves when it also holds what was known before, such as the peers that a join named.
   */
  async open(learn: (entry: AddressBookEntry) => void): Promise<void> {
    const entries = await this.book.load();
    this.held = JSON.stringify(entries);
    for (const entry of entries) learn(entry);
    this.isOpen = true;
    await this.save();
  }

  changed(): void {
    this.saveAfter(DELAY_MS);
  }

  /** Resolves when the last change is saved, or could not be. */
  close(): Promise<void> {
    if (!this.isOpen) return this.saving;
    this.isOpen = false;
    this.cancel?.();
    return this.save();
  }

  private saveAfter(ms: number): void {
    if (!this.isOpen) return;
    this.cancel ??= this.deps.clock.timer(ms, () => {
      this.cancel = undefined;
      void this.save();
    });
  }

  /** Saves run one at a time. */
  private save(): Promise<void> {
    this.saving = this.saving.then(async () => {
      const entries = this.known();
      const text = JSON.stringify(entries);
      if (text === this.held) return;
      try {
        await this.book.save(entries);
        this.held = text;
      } catch (error) {
        this.deps.log.warn('the addresses of peers could not be saved', { error: errorText(error) });
        this.saveAfter(RETRY_MS);
      }
    });
    return this.saving;
  }
}
