/**
 * Which credentials each private image on this node was pulled with (KEP-2535, with upstream's default policy). A pod
 * may use such an image without asking the registry only if it has one of them. Images without a record are for
 * everyone: public, imported, or here before.
 */
import { createHash } from 'node:crypto';
import { readFile, rename, writeFile } from 'node:fs/promises';
import { isRecord } from '../../base/is-record.js';
import { normalizeReference, parseReference } from './reference.js';

export interface Credentials {
  readonly username: string;
  readonly password: string;
  /** The uid of the Secret that has them: it still counts after its password is rotated. */
  readonly secretUid?: string | undefined;
}

/** Fingerprints of credentials; undefined for everyone. */
export type Allowed = readonly string[] | undefined;

const ANYONE = '*';
/** The limit for each image and repository; the oldest are discarded, and their pods contact the registry again. */
const MAX_FINGERPRINTS = 100;

export const fingerprintsOf = ({ username, password, secretUid }: Credentials): string[] => [
  createHash('sha256')
    .update(JSON.stringify([username, password]))
    .digest('hex'),
  ...(secretUid ? [secretUid] : []),
];

export const allows = (allowed: Allowed, auths: readonly Credentials[] = []): boolean =>
  allowed === undefined || auths.flatMap(fingerprintsOf).some((fingerprint) => allowed.includes(fingerprint));

function repositoryOf(reference: string): string {
  const parsed = parseReference(reference);
  return parsed.ok ? `${parsed.reference.domain}/${parsed.reference.path}` : reference;
}

const strings = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((one) => typeof one === 'string') : [];

export class PullRecords {
  /** Fingerprints by image id and repository. */
  private readonly images = new Map<string, Map<string, readonly string[]>>();
  /**
   * References of pulls that may have brought an image and not recorded it yet, with the number of those still running.
   */
  private readonly intents = new Map<string, number>();
  private loading: Promise<void> | undefined;
  private writing: Promise<void> = Promise.resolve();

  constructor(private readonly path: string) {}

  async allowed(id: string, reference: string): Promise<Allowed> {
    await this.load();
    const repositories = this.images.get(id);
    if (!repositories) return this.intents.has(normalizeReference(reference)) ? [] : undefined;
    const known = repositories.get(repositoryOf(reference)) ?? [];
    return known.includes(ANYONE) ? undefined : known;
  }

  /** Adds to who may use the image. One that was on the node before and has no record stays for everyone. */
  async add(id: string, reference: string, allowed: Allowed, isNew: boolean): Promise<void> {
    await this.load();
    const isInterrupted = this.intents.get(normalizeReference(reference)) === 0;
    if (isInterrupted) this.intents.delete(normalizeReference(reference));
    const present = this.images.get(id);
    if (present ?? (allowed && (isNew || isInterrupted))) {
      const repositories = present ?? new Map<string, readonly string[]>();
      const all = new Set([...(repositories.get(repositoryOf(reference)) ?? []), ...(allowed ?? [ANYONE])]);
      repositories.set(repositoryOf(reference), all.has(ANYONE) ? [ANYONE] : [...all].slice(-MAX_FINGERPRINTS));
      this.images.set(id, repositories);
    } else if (!isInterrupted) return;
    await this.write();
  }

  /** Runs a pull of an image that is not here, so that it is never here without a record, also if the agent dies. */
  async guard<T>(reference: string, pull: () => Promise<T>): Promise<T> {
    await this.load();
    const key = normalizeReference(reference);
    this.intents.set(key, (this.intents.get(key) ?? 0) + 1);
    try {
      await this.write();
      return await pull();
    } finally {
      const left = (this.intents.get(key) ?? 1) - 1;
      if (left > 0) this.intents.set(key, left);
      else this.intents.delete(key);
      await this.write();
    }
  }

  /** The image is gone, or was imported. */
  async forget(id: string): Promise<void> {
    await this.load();
    if (this.images.delete(id)) await this.write();
  }

  private load(): Promise<void> {
    return (this.loading ??= this.read());
  }

  private async read(): Promise<void> {
    const saved = await readFile(this.path, 'utf8')
      .then((text): unknown => JSON.parse(text))
      .catch(() => undefined);
    if (!isRecord(saved)) return;
    for (const reference of strings(saved['intents'])) this.intents.set(reference, 0);
    for (const [id, repositories] of Object.entries(isRecord(saved['images']) ? saved['images'] : {})) {
      const entries = Object.entries(isRecord(repositories) ? repositories : {});
      this.images.set(id, new Map(entries.map(([repository, allowed]) => [repository, strings(allowed)])));
    }
  }

  private write(): Promise<void> {
    this.writing = this.writing
      .catch(() => undefined)
      .then(async () => {
        const images = Object.fromEntries(Array.from(this.images, ([id, all]) => [id, Object.fromEntries(all)]));
        const text = JSON.stringify({ images, intents: [...this.intents.keys()] });
        await writeFile(`${this.path}.new`, text, { mode: 0o600, flush: true });
        await rename(`${this.path}.new`, this.path);
      });
    return this.writing;
  }
}
