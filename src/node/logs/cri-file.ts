/**
 * One container's log in CRI format: `N.log`, and beside it the rotated files `N.log.YYYYMMDD-hhmmss`, as with a
 * kubelet.
 */
import { appendFile, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Clock } from '../../base/clock.js';

export interface RotationLimits {
  /** Size from which a file is put aside. */
  readonly maxBytes: number;
  /** Files of one run of a container, the newest included. */
  readonly maxFiles: number;
}

/** The files of one run of a container, oldest first. */
export async function filesOf(path: string): Promise<string[]> {
  const [folder, name] = [dirname(path), basename(path)];
  const names = await readdir(folder).catch(() => [] as string[]);
  const aside = names.filter((one) => one.startsWith(`${name}.`)).toSorted((a, b) => (a < b ? -1 : 1));
  return [...aside, ...names.filter((one) => one === name)].map((one) => join(folder, one));
}

export class CriFile {
  private size: number | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly path: string,
    private readonly limits: RotationLimits,
  ) {}

  async append(text: string): Promise<void> {
    this.size ??= await stat(this.path).then(
      ({ size }) => size,
      () => 0,
    );
    if (this.size >= this.limits.maxBytes) await this.putAside();
    await appendFile(this.path, text, { mode: 0o640 });
    this.size += Buffer.byteLength(text);
  }

  /** The last bytes that were written, in this or an earlier life; empty when there are none. */
  async tail(bytes: number): Promise<string> {
    const path = (await filesOf(this.path)).at(-1);
    if (path === undefined) return '';
    const file = await open(path, 'r');
    try {
      const { size } = await file.stat();
      const length = Math.min(size, bytes);
      const { buffer } = await file.read(Buffer.alloc(length), 0, length, size - length);
      return buffer.toString('utf8');
    } finally {
      await file.close();
    }
  }

  private async putAside(): Promise<void> {
    const stamp = new Date(this.clock.nowMs())
      .toISOString()
      .replace(/[-:]/g, '')
      .replace('T', '-')
      .replace(/\.(\d+)Z$/, '.$1');
    await rename(this.path, `${this.path}.${stamp}`);
    this.size = 0;
    const aside = await filesOf(this.path);
    const surplus = aside.slice(0, Math.max(0, aside.length - this.limits.maxFiles + 1));
    await Promise.all(surplus.map((path) => rm(path, { force: true })));
  }
}
