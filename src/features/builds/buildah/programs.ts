/** Finds Buildah and an OCI runtime on this machine, and the files that a sandbox needs in order to run them. */
import { existsSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { join, normalize } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import { isRecentBuildah, LEAST_BUILDAH } from '../../../platform/host/program-versions.js';
import { SYSTEM_ROOTS } from '../../../platform/host/system-roots.js';
import { ownProgram } from '../../../platform/host/programs.js';

export const SYSTEM_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const SYSTEM_DIRECTORIES = ['/usr', '/bin', '/sbin', '/lib', '/lib64'];
/** The dynamic loader's index, Debian's links to programs, and where distributions keep their roots of trust. */
const SYSTEM_FILES = ['/etc/ld.so.cache', '/etc/alternatives', ...SYSTEM_ROOTS];
const BUILDAH_ADVICE = `install Buildah ${LEAST_BUILDAH} or later there`;

export interface Programs {
  readonly buildah: string;
  readonly version: string;
  readonly runtime: string;
  /** All that a sandbox sees of the machine. */
  readonly paths: readonly string[];
}

async function find(...names: readonly string[]): Promise<string | undefined> {
  const directories = [...(process.env['PATH'] ?? '').split(':'), ...SYSTEM_PATH].filter((one) => one.startsWith('/'));
  const path = names.flatMap((name) => directories.map((one) => join(one, name))).find((one) => existsSync(one));
  return path && realpath(path);
}

/** `ldd` fails for a static program, which needs no other files. */
async function filesOf(command: Command, program: string): Promise<string[]> {
  const { stdout } = await command.run('ldd', [program]);
  return [program, ...stdout.split(/\s+/).flatMap((word) => (word.startsWith('/') ? normalize(word) : []))];
}

/** Resolves with what to do if they are not there. */
export async function findPrograms(command: Command): Promise<Programs | string> {
  const buildah = await find('buildah');
  const runtime = await find('runc', 'crun');
  if (!buildah) return `it is not installed; ${BUILDAH_ADVICE}`;
  const version =
    /version (\d+\.\d+)/.exec((await command.run(ownProgram(buildah), ['--version'])).stdout)?.[1] ?? 'unknown';
  if (!isRecentBuildah(version)) return `its version is ${version}; ${BUILDAH_ADVICE}`;
  if (!runtime) return 'it needs runc or crun on the PATH';
  const files = [...(await filesOf(command, buildah)), ...(await filesOf(command, runtime))];
  const others = files.filter((file) => !SYSTEM_DIRECTORIES.some((directory) => file.startsWith(`${directory}/`)));
  const paths = [...SYSTEM_DIRECTORIES, ...SYSTEM_FILES, ...new Set(others)].filter((path) => existsSync(path));
  return { buildah, version, runtime, paths };
}
