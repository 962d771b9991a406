import { createRequire } from 'node:module';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type * as TarStream from 'tar-stream';

export interface TarEntry {
  readonly name: string;
  readonly type?: 'directory' | 'symlink';
  readonly mode?: number;
  readonly linkname?: string;
  readonly uid?: number;
  readonly gid?: number;
  /** 1970 by default. */
  readonly mtime?: Date;
  readonly content?: Buffer | { readonly size: number; open(): Readable };
}

/** Streams an archive, whose owner is root by default; the same entries always give the same bytes. */
export function tarOf(entries: Iterable<TarEntry>): Readable {
  const archive = (createRequire(import.meta.url)('tar-stream') as typeof TarStream).pack();
  async function fill(): Promise<void> {
    for (const { content = Buffer.alloc(0), ...fields } of entries) {
      const header = { mtime: new Date(0), ...fields };
      if ('open' in content) await pipeline(content.open(), archive.entry({ ...header, size: content.size }));
      else
        await new Promise<void>((resolve, reject) =>
          archive.entry(header, content, (error) => (error ? reject(error) : resolve())).on('error', reject),
        );
    }
    archive.finalize();
  }
  async function* chunks() {
    fill().catch((error: unknown) => archive.destroy(error as Error));
    yield* archive;
  }
  return Readable.from(chunks(), { objectMode: false });
}
