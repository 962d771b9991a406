/** Measures a source directory without reading its files, and notices when anything in it changes. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { CliError, systemText } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import type { Part } from './plan.js';

/** No program can set the change time, which every write, rename and change of attributes advances. */
const FORMAT = '%D %i %n %b %y %s %C@ %P\\0';
const BLOCK_BYTES = 512;
/** An estimate of what an entry takes besides its data. */
const ENTRY_BYTES = 1024;
/** Beyond this many files with several links, each link is counted. That bounds the memory. */
const MAX_LINKED = 500_000;

export interface Scan {
  readonly entries: number;
  /** The space that the files take, without their holes. */
  readonly bytes: number;
  /** An estimate of the length of the archive. */
  readonly archiveBytes: number;
  readonly fingerprint: string;
}

async function* recordsOf(directory: string): AsyncGenerator<string[]> {
  const find = spawn('find', ['.', '-xdev', '-printf', FORMAT], {
    cwd: directory,
    env: { PATH: process.env['PATH'], LC_ALL: 'C' },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let complaint = '';
  find.stderr.on('data', (text: Buffer) => (complaint = (complaint + text.toString()).slice(0, 500)));
  const closed = once(find, 'close').then(
    ([code]) => (code === 0 ? undefined : complaint.trim()),
    (error: unknown) => systemText(error),
  );
  let rest = '';
  for await (const chunk of find.stdout as AsyncIterable<Buffer>) {
    const records = (rest + chunk.toString('latin1')).split('\0');
    rest = records.pop() ?? '';
    yield records;
  }
  const failure = await closed;
  if (failure !== undefined) throw new CliError(printable(`cannot read ${directory}: ${failure}`));
}

export async function scan({ directory, shown, hidden }: Pick<Part, 'directory' | 'shown' | 'hidden'>): Promise<Scan> {
  const skipped = hidden.map((path) => Buffer.from(`${path}/`).toString('latin1'));
  const hash = createHash('sha256').update(JSON.stringify([directory, hidden]));
  const linked = new Set<string>();
  let [entries, bytes, archiveBytes] = [0, 0, 0];
  let rootDevice: string | undefined;
  for await (const records of recordsOf(directory)) {
    for (const record of records) {
      const [device, inode = '', links, blocks, type, size, , ...words] = record.split(' ');
      const path = words.join(' ');
      if (skipped.some((prefix) => `${path}/`.startsWith(prefix))) continue;
      rootDevice ??= device;
      if (type === 'd' && device !== rootDevice) {
        const inner = Buffer.from(path, 'latin1').toString();
        throw new CliError(printable(`${inner} in ${shown} is another file system; give it a mount of its own`));
      }
      // Device numbers may change at a reboot.
      hash.update(`${record.slice(record.indexOf(' '))}\0`, 'latin1');
      entries++;
      // The text of a number is a slice that would keep its whole chunk in memory.
      const key = type === 'f' && links !== '1' ? BigInt(inode).toString(36) : undefined;
      const stored = type !== 'f' || (key !== undefined && linked.has(key)) ? 0 : Number(blocks) * BLOCK_BYTES;
      if (key !== undefined && linked.size < MAX_LINKED) linked.add(key);
      bytes += stored + ENTRY_BYTES;
      archiveBytes += Math.min(stored, Number(size)) + 3 * BLOCK_BYTES;
    }
  }
  return { entries: entries - 1, bytes, archiveBytes, fingerprint: hash.digest('hex') };
}
