/**
 * The kernel's side of a {@link PolicyTable}: what was written last, and nft(8) to bring it in line. One call at a
 * time.
 */
import { CommandError, runOrThrow, type Command } from '../../platform/host/command.js';
import { complaintOf } from '../../platform/host/rejected-input.js';
import { removeTable, renderDifference, renderTable, TABLE } from './nftables.js';
import { EMPTY_TABLE, type PolicyTable } from './table.js';

/** This machine cannot enforce any policy at all; the message says how to fix that. */
export class PacketFilterUnusableError extends Error {
  readonly code = 'ERR_PACKET_FILTER_UNUSABLE';
}

/** Thousands of chains take a slow machine a while. */
const TIMEOUT_MS = 60_000;

export class PacketFilter {
  /** Undefined: not known, so everything is rewritten. */
  private written: PolicyTable | undefined;
  private absent = false;

  constructor(private readonly command: Command) {}

  /** True when something was written. A failure leaves the rules as they were. */
  async apply(table: PolicyTable): Promise<boolean> {
    const before = this.written;
    const text = before ? renderDifference(before, table) : renderTable(table);
    if (text) {
      this.written = undefined;
      await this.write(text);
    }
    this.written = table;
    this.absent = false;
    return text !== '';
  }

  /** Why nft or the kernel would refuse a table; nothing is changed. */
  async refusalOf(table: PolicyTable): Promise<string | undefined> {
    const { code, stderr } = await this.command.run('nft', ['-c', '-f', '-'], {
      input: renderTable(table),
      timeoutMs: TIMEOUT_MS,
    });
    return code === 0 ? undefined : complaintOf(stderr);
  }

  /** Without policies there is no table. */
  async remove(): Promise<void> {
    if (this.absent) return;
    this.written = undefined;
    await this.write(removeTable());
    this.absent = true;
  }

  /**
   * Looks whether another program has taken the rules away, as `nft flush ruleset` does; the next {@link apply} then
   * writes them all.
   */
  async verify(): Promise<void> {
    if (!this.written) return;
    const { code, stdout } = await this.command.run('nft', ['list', 'chain', ...TABLE.split(' '), 'forward']);
    if (code !== 0 || !stdout.includes('vmap')) this.written = undefined;
  }

  private async write(text: string): Promise<void> {
    try {
      await runOrThrow(this.command, 'nft', ['-f', '-'], { input: text, timeoutMs: TIMEOUT_MS });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
        throw new PacketFilterUnusableError('nft is not installed (Debian, Fedora: package nftables)', {
          cause: error,
        });
      }
      if (error instanceof CommandError) await this.probe(error);
      throw error;
    }
  }

  /** Whether even a table without a policy is refused: then nft or the kernel is too old, or this process may not. */
  private async probe(cause: CommandError): Promise<void> {
    const { code, stderr } = await this.command.run('nft', ['-c', '-f', '-'], { input: renderTable(EMPTY_TABLE) });
    if (code === 0) return;
    const [why = ''] = stderr.trim().split('\n');
    throw new PacketFilterUnusableError(`nft or the kernel refuses the rules: ${why.slice(0, 200)}`, { cause });
  }
}
