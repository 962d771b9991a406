/**
 * Starts the commands that people type all day without the cost of a hundred modules. A release has them once more as
 * one script, and keeps what V8 has compiled of it for each command in `~/.cache/skein`. Unlike the compile cache
 * of Node.js, that includes the functions that have run. It is code, so it is used only in a home that the user owns.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { withCommandFirst } from './compose/leading-flags.js';

/** The script has no other commands. */
export const EVERYDAY =
  'up down ls ps run stop start restart rollback cancel rewind history status get describe logs exec volume'.split(' ');

export function everydayCommand(typed: readonly string[]): string | undefined {
  const [first = '--help', ...rest] = withCommandFirst(typed);
  return ['--help', '-h'].includes(first) && rest.length === 0 ? 'help' : EVERYDAY.find((one) => one === first);
}

const CHECK_BYTES = 4;

/** V8 checks neither that a cache is whole nor that it is of this script. */
export class CodeCache {
  constructor(
    private readonly file: string,
    private readonly build: string,
  ) {}

  static of(home: string, command: string, build: string): CodeCache | undefined {
    try {
      const { uid, mode } = statSync(home);
      const isOwn = process.geteuid === undefined || (uid === process.geteuid() && (mode & 0o022) === 0);
      return isOwn ? new CodeCache(join(home, '.cache', 'skein', `${command}.v8`), build) : undefined;
    } catch {
      return undefined;
    }
  }

  read(): Buffer | undefined {
    try {
      const bytes = readFileSync(this.file);
      const code = bytes.subarray(CHECK_BYTES);
      return bytes.readUInt32BE() === crc32(code, crc32(this.build)) ? code : undefined;
    } catch {
      return undefined;
    }
  }

  /** A home may be read-only or full. */
  write(code: Buffer): void {
    const [draft, check] = [`${this.file}.${process.pid}`, Buffer.alloc(CHECK_BYTES)];
    check.writeUInt32BE(crc32(code, crc32(this.build)));
    try {
      mkdirSync(dirname(this.file), { recursive: true, mode: 0o700 });
      writeFileSync(draft, Buffer.concat([check, code]), { mode: 0o600, flag: 'wx' });
      renameSync(draft, this.file);
    } catch {
      if (existsSync(draft)) rmSync(draft);
    }
  }
}

/** False if this is no such command, or no release. */
export function startEveryday(typed: readonly string[]): boolean {
  const [command, place] = [everydayCommand(typed), new URL('./everyday.cjs', import.meta.url)];
  if (command === undefined || !existsSync(place)) return false;
  const build = readFileSync(new URL('../build', place), 'utf8');
  // Options of Node.js, such as those of a profiler, change what V8 compiles.
  const cache = process.execArgv.length === 0 ? CodeCache.of(homedir(), command, build) : undefined;
  const cachedData = cache?.read();
  const filename = fileURLToPath(place);
  const script = new Script(readFileSync(place, 'latin1'), { filename, ...(cachedData && { cachedData }) });
  if (!cachedData || script.cachedDataRejected)
    process.once('exit', (code) => code === 0 && cache?.write(script.createCachedData()));
  (script.runInThisContext() as (url: string) => void)(place.href);
  return true;
}
