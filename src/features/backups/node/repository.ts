/**
 * The backups in a restic repository, laid out as api/backups/catalog.ts says. Reading takes no lock, so it works on a
 * full or read-only target.
 */
import { createHash } from 'node:crypto';
import {
  backupsIn,
  isPart,
  MANIFEST_FILE,
  manifestTags,
  parseManifest,
  partTags,
  type BackupName,
  type Manifest,
  type ResticSnapshot,
  type StoredBackup,
} from '../../../api/backups/catalog.js';
import { BackupError, hasBackupCode, type Part } from '../../../api/backups/resources.js';
import type { Bytes, FileContent, PipedOptions } from '../../../platform/host/piped-command.js';
import type { Restic } from './restic.js';

/** A stopping agent waits for it. */
const CLEANUP_MS = 10_000;
/** The timeout for checking that a target is readable. */
const ANSWER_MS = 30_000;
const SHORT_MS = 10 * 60_000;
/** For the commands that show no progress, such as a prune. */
const OPAQUE_MS = 12 * 3_600_000;
const MAX_MANIFEST_BYTES = 16 * 2 ** 20;

/** Counts and hashes what passes. */
class Meter {
  bytes = 0;
  private readonly hash = createHash('sha256');

  async *measure(content: Bytes): Bytes {
    for await (const chunk of content) {
      this.bytes += chunk.length;
      this.hash.update(chunk);
      yield chunk;
    }
  }

  get sha256(): string {
    return this.hash.copy().digest('hex');
  }
}

export class Repository {
  constructor(private readonly restic: Restic) {}

  /** Throws `ERR_NO_REPOSITORY` when the target answers that it has none. */
  async list(): Promise<StoredBackup[]> {
    const list = (timeoutMs: number) => this.restic.run(['snapshots', '--no-lock', '--json'], { timeoutMs });
    const text = await list(ANSWER_MS).catch(async (error: unknown) => {
      if (!hasBackupCode(error, 'ERR_RESTIC_TIMEOUT')) throw error;
      // Since 0.17, restic retries for 15 minutes, even with a wrong access key. Reading one small file distinguishes
      // that case from a large repository.
      await this.restic.run(['cat', '--no-lock', 'config'], { timeoutMs: ANSWER_MS });
      return list(SHORT_MS);
    });
    const snapshots = (JSON.parse(text) ?? []) as readonly Partial<ResticSnapshot>[];
    return backupsIn(snapshots.map(({ id = '', tags = [], paths = [] }) => ({ id, tags, paths })));
  }

  async create(): Promise<void> {
    await this.restic.run(['init'], { timeoutMs: SHORT_MS });
  }

  /** Removes the locks of dead processes on this machine, and locks that have not been refreshed for 30 minutes. */
  async removeStaleLocks(): Promise<void> {
    await this.restic.run(['unlock'], { timeoutMs: SHORT_MS });
  }

  async savePart(name: BackupName, file: string, content: Bytes): Promise<Part> {
    const meter = new Meter();
    const args = [...backupArguments(partTags(name)), '--stdin', `--stdin-filename=${file}`];
    const snapshot = snapshotIn(await this.locked(args, { input: meter.measure(content) }));
    return { snapshot, file, bytes: meter.bytes, sha256: meter.sha256 };
  }

  /** Makes the backup count. */
  async commit(manifest: Manifest, others: Readonly<Record<string, FileContent>>): Promise<void> {
    const files = { ...others, [MANIFEST_FILE]: `${JSON.stringify(manifest, undefined, 2)}\n` };
    const args = [...backupArguments(manifestTags(manifest)), '--', ...Object.keys(files)];
    snapshotIn(await this.locked(args, { files }));
  }

  async manifestOf(backup: StoredBackup): Promise<Manifest> {
    const chunks: Uint8Array[] = [];
    await this.readFile(backup, MANIFEST_FILE, async (content) => {
      let bytes = 0;
      for await (const chunk of content) {
        if ((bytes += chunk.length) > MAX_MANIFEST_BYTES) throw new BackupError(`${MANIFEST_FILE} is too large`);
        chunks.push(chunk);
      }
    });
    return parseManifest(Buffer.concat(chunks).toString());
  }

  /** Reads one of the files stored with the manifest. */
  readFile({ manifest = '' }: StoredBackup, file: string, use: (content: Bytes) => Promise<void>): Promise<void> {
    return this.dump(manifest, file, use);
  }

  /** The content fails before its last chunk unless it is exactly what was saved. */
  async readPart(part: Part, use: (content: Bytes) => Promise<void>): Promise<void> {
    if (!isPart(part)) throw new BackupError('the description of a part of the backup is malformed');
    const damaged = new BackupError(`${part.file} is not what was saved: its checksum differs`);
    async function* verified(content: Bytes): Bytes {
      const meter = new Meter();
      let last: Uint8Array | undefined;
      for await (const chunk of meter.measure(content)) {
        if (last) yield last;
        last = chunk;
      }
      if (meter.sha256 !== part.sha256) throw damaged;
      if (last) yield last;
    }
    await this.dump(part.snapshot, part.file, (content) => use(verified(content)));
  }

  /** Takes the exclusive lock, so it fails while another process is writing. */
  async forget(snapshots: readonly string[]): Promise<void> {
    await this.locked(['forget', '--', ...snapshots]);
  }

  /** Deletes the data that no snapshot uses. Without `repack` it needs next to no free space. */
  async prune(repack: boolean): Promise<void> {
    await this.locked(['prune', ...(repack ? [] : ['--max-repack-size=0'])]);
  }

  /**
   * Runs a command that locks the repository. restic leaves its lock behind when it is killed, or interrupted while it
   * takes the lock. Only this machine can tell that the lock's process is gone; for all others it prevents pruning for
   * 30 minutes.
   */
  private async locked(args: readonly string[], options: Pick<PipedOptions, 'input' | 'files'> = {}): Promise<string> {
    try {
      if (options.input) return await this.restic.stream(args, options);
      return await this.restic.run(args, { ...options, timeoutMs: OPAQUE_MS });
    } catch (error) {
      await this.restic
        .uninterrupted()
        .run(['unlock'], { timeoutMs: CLEANUP_MS })
        // error-exempt: the lock then expires, and the first failure is the cause.
        .catch(() => undefined);
      throw error;
    }
  }

  private async dump(snapshot: string, file: string, output: (content: Bytes) => Promise<void>): Promise<void> {
    await this.restic.stream(['dump', '--no-lock', '--', snapshot, `/${file}`], { output });
  }
}

/**
 * With `--force`, restic does not search for a parent snapshot. Data that the repository has is still not sent again.
 */
const backupArguments = (tags: readonly string[]) => [
  'backup',
  '--json',
  '--force',
  '--host=skein',
  `--tag=${tags.join(',')}`,
];

function snapshotIn(output: string): string {
  const id = /"snapshot_id":"([\da-f]{8,64})"/.exec(output)?.[1];
  if (id === undefined) throw new BackupError('restic backup made no snapshot');
  return id;
}
