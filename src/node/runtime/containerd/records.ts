/**
 * What became of each container, on disk: containerd forgets it with the process. A folder each, which also has its
 * log.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** What is not there did not happen. */
export interface RunRecord {
  readonly startedAtMs?: number;
  readonly finishedAtMs?: number;
  readonly exitCode?: number;
  readonly outOfMemory?: boolean;
  /** Why it never began. */
  readonly failure?: string;
}

const FILE = 'course.json';

export class Records {
  constructor(private readonly directory: string) {}

  folderOf(id: string): string {
    return join(this.directory, id);
  }

  async make(id: string): Promise<string> {
    const folder = this.folderOf(id);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    return folder;
  }

  async write(id: string, course: RunRecord): Promise<void> {
    const path = join(this.folderOf(id), FILE);
    // An agent that ends may still write what the next one has heard, too.
    const draft = `${path}.${randomUUID()}`;
    await writeFile(draft, JSON.stringify(course));
    await rename(draft, path);
  }

  /** What cannot be read is not known. */
  async read(id: string): Promise<RunRecord> {
    try {
      return JSON.parse(await readFile(join(this.folderOf(id), FILE), 'utf8')) as RunRecord;
    } catch {
      return {};
    }
  }

  async remove(id: string): Promise<void> {
    await rm(this.folderOf(id), { recursive: true, force: true });
  }

  /** Removes what belongs to none of these. */
  async sweep(ids: ReadonlySet<string>): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.directory)) if (!ids.has(name)) await this.remove(name);
  }
}
