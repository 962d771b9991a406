/**
 * A witness's links and link tokens, one file each. Commands in other processes may create and delete files while it
 * runs.
 */
import { existsSync } from 'node:fs';
import { link, open, readdir, readFile, rename, rm, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../../../base/clock.js';
import { makeDirectories } from '../../../base/directories.js';
import { errorText, type Logger } from '../../../base/log.js';
import { safeSuffix, type Random } from '../../../base/random.js';
import { sameJson } from '../../../base/same-json.js';
import { parseStored, type RecordStore } from './records.js';

const SUFFIX = '.json';
const RELOAD_MS = 2_000;

export class FileStore implements RecordStore {
  readonly name = 'link-records';
  private records: ReadonlyMap<string, unknown> = new Map();
  private readonly listeners: (() => void)[] = [];
  private last: Promise<unknown> = Promise.resolve();
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random; readonly log: Logger },
    private readonly directory: string,
  ) {}

  async start(): Promise<void> {
    await makeDirectories(this.directory, 0o700);
    await this.read();
    const warn = (error: unknown) => this.deps.log.warn('cannot read the links', { error: errorText(error) });
    this.cancel = this.deps.clock.interval(RELOAD_MS, () => void this.read().catch(warn));
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.last;
  }

  cached(): ReadonlyMap<string, unknown> {
    return this.records;
  }

  onChange(listener: () => void): void {
    this.listeners.push(listener);
  }

  async read(): Promise<ReadonlyMap<string, unknown>> {
    await this.inTurn(() => Promise.resolve(true));
    return this.records;
  }

  create(key: string, value: object): Promise<boolean> {
    return this.inTurn(() => unless('EEXIST', this.write(key, value, link)));
  }

  update(key: string, change: (value: unknown) => object): Promise<boolean> {
    const write = async () => this.write(key, change(parseStored(await readFile(this.pathOf(key), 'utf8'))), rename);
    return this.inTurn(() => unless('ENOENT', write()));
  }

  delete(key: string): Promise<boolean> {
    return this.inTurn(() => unless('ENOENT', unlink(this.pathOf(key))));
  }

  private pathOf(key: string): string {
    return join(this.directory, key + SUFFIX);
  }

  private async write(key: string, value: object, publish: typeof rename): Promise<void> {
    const temporary = join(this.directory, `${safeSuffix(this.deps.random, 10)}.new`);
    const file = await open(temporary, 'wx', 0o600);
    try {
      await file.writeFile(JSON.stringify(value));
      await file.sync();
      await publish(temporary, this.pathOf(key));
    } finally {
      await file.close();
      await rm(temporary, { force: true });
    }
  }

  /** Runs one change at a time, each followed by a reload. */
  private inTurn(change: () => Promise<boolean>): Promise<boolean> {
    const done = this.last.then(async () => {
      const changed = await change();
      await this.reload();
      return changed;
    });
    this.last = done.catch(() => undefined);
    return done;
  }

  private async reload(): Promise<void> {
    const records = new Map<string, unknown>();
    for (const name of existsSync(this.directory) ? await readdir(this.directory) : []) {
      if (!name.endsWith(SUFFIX)) continue;
      const key = name.slice(0, -SUFFIX.length);
      const load = async () => records.set(key, parseStored(await readFile(this.pathOf(key), 'utf8')));
      await unless('ENOENT', load());
    }
    if (sameJson(Object.fromEntries(records), Object.fromEntries(this.records))) return;
    this.records = records;
    for (const listener of this.listeners) listener();
  }
}

async function unless(code: string, work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === code) return false;
    throw error;
  }
}
