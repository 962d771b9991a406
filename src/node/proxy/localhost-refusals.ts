/**
 * Remembers, across restarts, which ports at 127.0.0.1 a Service found taken. Their owner frees them whenever it
 * restarts, and its clients must not reach the Service then. A refusal ends when the Service is changed or deleted.
 */
import { createHash } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Service } from '../../api/types/core-v1.js';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { isRecord } from '../../base/is-record.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Lister } from '../../client/informer.js';

export interface RefusalsDeps {
  readonly log: Logger;
  /** All Services, also those without a pod on this node. */
  readonly services: Pick<Lister<Service>, 'get'>;
  /** Without a file, refusals end with the process. */
  readonly file: string | undefined;
}

const sortedKeys = (_: string, value: unknown) =>
  isRecord(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value;

/** Services have no generation, and their resource version also changes with their status. */
const versionOf = ({ metadata: { uid, annotations }, spec }: Service): string =>
  createHash('sha256')
    .update(JSON.stringify([uid, annotations, spec], sortedKeys))
    .digest('hex');

/** The key of a refusal is `namespace/name port/protocol`. */
export class LocalhostRefusals {
  /** The version of the Service that was refused, by key. */
  private readonly versions = new Map<string, string>();
  private isLoaded = false;
  private isDirty = false;

  constructor(private readonly deps: RefusalsDeps) {}

  /** Reads the file the first time, and forgets the refusals of Services that have changed. */
  async refresh(): Promise<void> {
    if (!this.isLoaded) await this.load();
    this.isLoaded = true;
    for (const [key, version] of this.versions) if (this.currentVersion(key) !== version) this.delete(key);
  }

  has(key: string): boolean {
    return this.versions.has(key);
  }

  add(key: string): void {
    const version = this.currentVersion(key);
    if (version === undefined || this.versions.has(key)) return;
    this.versions.set(key, version);
    this.isDirty = true;
  }

  delete(key: string): void {
    if (this.versions.delete(key)) this.isDirty = true;
  }

  /** After a failure the refusals still hold in memory, and the next call writes them. */
  async save(): Promise<void> {
    const { file, log } = this.deps;
    if (!this.isDirty || file === undefined) return;
    try {
      await makeDirectories(dirname(file), 0o700);
      await writeFile(`${file}.new`, JSON.stringify(Object.fromEntries(this.versions)), { flush: true });
      await renameForGood(`${file}.new`, file);
      this.isDirty = false;
    } catch (error) {
      log.warn('cannot record which ports at 127.0.0.1 belong to other programs', { error: errorText(error) });
    }
  }

  private async load(): Promise<void> {
    const { file, log } = this.deps;
    if (file === undefined) return;
    try {
      const stored: unknown = JSON.parse(await readFile(file, 'utf8'));
      if (!isRecord(stored)) throw new Error(`${file} does not hold an object`);
      for (const [key, version] of Object.entries(stored)) this.versions.set(key, String(version));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
      log.warn('cannot read which ports at 127.0.0.1 belong to other programs', { error: errorText(error) });
    }
  }

  private currentVersion(key: string): string | undefined {
    const [namespace = '', name = ''] = key.split(/[ /]/);
    const service = this.deps.services.get(namespace, name);
    return service && versionOf(service);
  }
}
