/**
 * Runs native/src/unpacker.c, the only program that writes the files of a volume's archive. A step is a header of 24
 * bytes (type and length of the name in 16 bits, length of the data in 32, two numbers in 64; little endian), the name
 * and the data.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { getSystemErrorMap } from 'node:util';
import { constants } from 'node:os';
import { nativeProgram } from '../../platform/host/native.js';
import { putProgram } from '../../platform/host/put-program.js';
import { PoolError } from '../pool/volume-pool.js';
import { ArchiveError, shownName } from './archive-error.js';
import { STEP_TYPES, type Step } from './unpack-plan.js';

const HEADER_BYTES = 24;
const BATCH_BYTES = 256 * 1024;
const { EDQUOT, ENOSPC, EFBIG, EMLINK, ENOTDIR, ELOOP, EISDIR, ENOENT, EINVAL } = constants.errno;
/** Another machine may have more room, or a file system with higher limits. */
const OF_THE_DISK = [ENOSPC, EFBIG, EMLINK];
/** The archive contradicts itself, as with a path that leads through a symbolic link. */
const OF_THE_ARCHIVE = [ENOTDIR, ELOOP, EISDIR, ENOENT, EINVAL];

function encode({ type, name = '', data, a = 0n, b = 0n }: Step): Buffer[] {
  const head = Buffer.allocUnsafe(HEADER_BYTES + name.length);
  head.writeUInt16LE(STEP_TYPES.indexOf(type), 0);
  head.writeUInt16LE(name.length, 2);
  head.writeUInt32LE(data?.length ?? 0, 4);
  head.writeBigInt64LE(a, 8);
  head.writeBigInt64LE(b, 16);
  head.write(name, HEADER_BYTES, 'latin1');
  return data ? [head, data] : [head];
}

async function* batchesOf(steps: AsyncIterable<readonly Step[]> | Iterable<readonly Step[]>): AsyncGenerator<Buffer> {
  let [pieces, bytes] = [[] as Buffer[], 0];
  for await (const some of steps) {
    for (const piece of some.flatMap(encode)) bytes += (pieces.push(piece), piece.length);
    if (bytes < BATCH_BYTES) continue;
    yield Buffer.concat(pieces);
    [pieces, bytes] = [[], 0];
  }
  yield Buffer.concat([...pieces, ...encode({ type: 'end' })]);
}

function failureOf(code: number | null, name: string): Error {
  if (code === null) return new Error('the unpacker was killed');
  const reason = code === EDQUOT ? 'disk quota exceeded' : (getSystemErrorMap().get(-code)?.[1] ?? `error ${code}`);
  const text = `cannot unpack ${name === '' ? 'into the volume' : shownName(name)}: ${reason}`;
  if (OF_THE_DISK.includes(code)) return new PoolError('ERR_POOL_FULL', text);
  return name !== '' && OF_THE_ARCHIVE.includes(code) ? new ArchiveError(text) : new Error(text);
}

export class Unpacker {
  private installed: Promise<void> | undefined;

  /** @param program where the executable is put. */
  constructor(private readonly program: string) {}

  /** Resolves with the number of attributes that this machine cannot set. The program has ended when this settles. */
  async run(directory: string, steps: Parameters<typeof batchesOf>[0]): Promise<number> {
    await this.install();
    const child = spawn(this.program, [directory], { env: {} });
    const ended = Promise.all([once(child, 'close'), buffer(child.stdout), buffer(child.stderr)]);
    // error-exempt: it is awaited below.
    ended.catch(() => undefined);
    // If the program stops reading, its exit code gives the reason.
    child.stdin.on('error', () => undefined);
    try {
      for await (const batch of batchesOf(steps)) {
        if (await new Promise((written) => child.stdin.write(batch, written))) break;
      }
    } finally {
      child.stdin.end();
      await ended;
    }
    const [[code], output, name] = await ended;
    if (code !== 0) throw failureOf(code as number | null, name.toString('latin1'));
    return Number(output.readBigInt64LE());
  }

  private install(): Promise<void> {
    // A machine that gets only a path has no directory for volumes yet.
    this.installed ??= mkdir(dirname(this.program), { recursive: true })
      .then(() => putProgram(this.program, nativeProgram('unpacker', process.arch) ?? Buffer.of()))
      .catch((error: unknown) => {
        this.installed = undefined;
        throw error;
      });
    return this.installed;
  }
}
