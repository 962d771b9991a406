/** Renames several snapshots of a pool so that a crash leaves all or none: a journal lists them until all are done. */
import { open, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { renameForGood, syncDirectory } from '../../base/directories.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { unlessMissing } from '../../base/expected-errors.js';

export class Renames {
  private readonly journal: string;
  private readonly turns = new KeyedMutex();
  private mayBeUnfinished = true;

  constructor(
    private readonly root: string,
    journal = 'renames',
  ) {
    this.journal = join(root, journal);
  }

  /** If this throws, the next {@link finish} may still do all of them. */
  all(renames: readonly (readonly [from: string, to: string])[]): Promise<void> {
    return this.turns.take('', async () => {
      await this.replay();
      const file = await open(`${this.journal}.new`, 'w', 0o600);
      try {
        await file.writeFile(renames.map((pair) => pair.map((path) => relative(this.root, path)).join(' ')).join('\n'));
        await file.sync();
      } finally {
        await file.close();
      }
      this.mayBeUnfinished = true;
      await renameForGood(`${this.journal}.new`, this.journal);
      await this.replay();
    });
  }

  /** Must be called before the names are read. */
  async finish(): Promise<void> {
    if (this.mayBeUnfinished) await this.turns.take('', () => this.replay());
  }

  private async replay(): Promise<void> {
    const text = await readFile(this.journal, 'utf8').catch(unlessMissing);
    if (text !== undefined) {
      const pairs = text.split('\n').map((line) => line.split(' ').map((path) => join(this.root, path)));
      for (const [from = '', to = ''] of pairs) await rename(from, to).catch(unlessMissing);
      for (const directory of new Set(pairs.flat().map(dirname))) await syncDirectory(directory);
      await rm(this.journal);
    }
    this.mayBeUnfinished = false;
  }
}
