/** Writes the files of a directory as a tar archive, with GNU tar. */
import { spawn } from 'node:child_process';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { STAGING } from './unpack-plan.js';

/** A restore takes ACLs from the extended attributes, which have numeric ids. Their text is for tar. */
const EVERYTHING = ['--format=pax', '--numeric-owner', '--xattrs', '--xattrs-include=*', '--acls', '--sparse'];
/** Files that were only read give the same bytes again, which a backup then does not store twice. */
const STABLE = ['--sort=name', '--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime'];
/** Files changed while they were read, which only happens without snapshots. */
const CHANGED = 1;

export interface PackOptions {
  /** Relative paths of directories that are archived without their contents. */
  readonly hidden?: readonly string[];
  /** Leaves the access times of the files as they are, which only root and their owner may ask for. */
  readonly keepsAccessTimes?: boolean;
  /** Only these entries are archived, directories without their contents. Latin-1 strings that begin with a dot. */
  readonly only?: readonly string[] | undefined;
  /** The caller ends the output. */
  readonly keepsOpen?: boolean;
}

const contentsPattern = (path: string) => `./${path.replaceAll(/[\\*?[\]]/g, '\\$&')}/?*`;

/** Ends `output` only if the archive is whole. Resolves with whether tar saw a file change while it read it. */
export async function pack(directory: string, output: Writable, options: PackOptions = {}): Promise<boolean> {
  const excluded = [`./${STAGING}`, ...(options.hidden ?? []).map(contentsPattern)].map((one) => `--exclude=${one}`);
  const reading = options.keepsAccessTimes ? ['--atime-preserve=system'] : [];
  const names = options.only ? ['--no-recursion', '--null', '--files-from=-'] : ['.'];
  const scope = [...reading, '--one-file-system', `--directory=${directory}`, '--anchored', ...excluded, ...names];
  const child = spawn('tar', ['--create', '--file=-', ...EVERYTHING, ...STABLE, ...scope], {
    stdio: 'pipe',
    // In another locale tar would convert file names, and TAR_OPTIONS could leave files out.
    env: { PATH: process.env['PATH'], LC_ALL: 'C' },
  });
  // If tar stops reading, its exit code gives the reason.
  child.stdin.on('error', () => undefined).end(options.only?.map((path) => `${path}\0`).join('') ?? '', 'latin1');
  let said = '';
  child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  const ended = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
  // error-exempt: it is awaited below.
  ended.catch(() => undefined);
  try {
    await pipeline(child.stdout, output, { end: false });
  } catch (error) {
    child.kill('SIGKILL');
    await ended;
    throw error;
  }
  const code = await ended;
  if (code !== 0 && code !== CHANGED) throw new Error(`tar ended with ${code}: ${said.trim()}`);
  if (!options.keepsOpen) output.end();
  return code === CHANGED;
}
