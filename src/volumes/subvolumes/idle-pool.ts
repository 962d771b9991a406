/**
 * Spares the questions about single subvolumes while nothing at all changes in their btrfs. A pool at rest then costs
 * one `sync` for each round, however many volumes it has.
 */
import { readFile, stat } from 'node:fs/promises';
import { ifMissing } from '../../base/expected-errors.js';
import type { Command } from '../../platform/host/command.js';
import { writeBack } from '../write-back.js';

/** The id of the newest transaction that had begun before and after a write-back. Undefined before Linux 5.11. */
type Transactions = readonly [before: string | undefined, after: string | undefined];

export class IdlePool {
  private uuid: { readonly device: number; readonly text: string } | undefined;
  private running: Promise<unknown> = Promise.resolve();
  private next: Promise<Transactions> | undefined;
  /** What was found to hold after this transaction had been committed. */
  private known = { transaction: '', facts: new Set<string>() };

  constructor(
    private readonly command: Command,
    private readonly root: string,
  ) {}

  /** Writes back every dirty page, and then checks a fact about the pool unless nothing has changed since it held. */
  async stillHolds(fact: string, check: () => Promise<boolean>): Promise<boolean> {
    const [before, after] = await this.writeBack();
    if (after === this.known.transaction && this.known.facts.has(fact)) return true;
    if (!(await check())) return false;
    // A transaction that began during the write-back may still be open, and take more changes under the same id.
    if (before === undefined || before !== after) return true;
    if (this.known.transaction !== before) this.known = { transaction: before, facts: new Set() };
    this.known.facts.add(fact);
    return true;
  }

  /** Callers share a write-back, but never one that began before their call. */
  private writeBack(): Promise<Transactions> {
    if (this.next) return this.next;
    const next = this.running.then(async (): Promise<Transactions> => {
      this.next = undefined;
      const before = await this.transaction();
      // Unlike `btrfs filesystem sync`, this waits for every dirty page. Where there is none, it writes nothing.
      await writeBack(this.command, this.root);
      return [before, await this.transaction()];
    });
    this.running = Promise.allSettled([next]);
    return (this.next = next);
  }

  private async transaction(): Promise<string | undefined> {
    const { dev } = await stat(this.root);
    if (this.uuid?.device !== dev) {
      const { stdout } = await this.command.run('btrfs', ['filesystem', 'show', '--mounted', this.root]);
      this.uuid = { device: dev, text: / uuid: ([0-9a-f-]{36})$/m.exec(stdout)?.[1] ?? 'unknown' };
    }
    const { text } = this.uuid;
    const id = await readFile(`/sys/fs/btrfs/${text}/generation`, 'utf8').catch(ifMissing(undefined));
    return id && `${text} ${id}`;
  }
}
