/**
 * Records that are not in the cluster's store yet, as files in the data directory: they survive the end of the process.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorText, type Logger } from '../../base/log.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { fromConfigMap, toConfigMap, type QuarantineRecord } from './record.js';

/** A disk that fails is logged and nothing more: the record is also handed over in memory. */
export class PendingRecords {
  private readonly directory: string;

  constructor(
    dataDir: string,
    private readonly log: Logger,
  ) {
    this.directory = join(dataDir, 'quarantine');
  }

  save(record: QuarantineRecord): void {
    this.attempt(() => {
      mkdirSync(this.directory, { recursive: true, mode: 0o700 });
      writeFileSync(join(this.directory, `${record.name}.json`), JSON.stringify(toConfigMap(record)));
    });
  }

  remove(name: string): void {
    this.attempt(() => rmSync(join(this.directory, `${name}.json`), { force: true }));
  }

  load(): QuarantineRecord[] {
    const files = this.attempt(() => readdirSync(this.directory)) ?? [];
    return files.flatMap((file) => {
      const path = join(this.directory, file);
      const record = this.attempt(() => fromConfigMap(JSON.parse(readFileSync(path, 'utf8')) as ConfigMap));
      // Torn by a power cut.
      if (!record) this.attempt(() => rmSync(path));
      return record ? [record] : [];
    });
  }

  private attempt<T>(action: () => T): T | undefined {
    try {
      return action();
    } catch (error) {
      const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
      if (!isMissing) this.log.warn('cannot access a quarantine record on disk', { error: errorText(error) });
      return undefined;
    }
  }
}
