/** Finds skein's own Buildah (ADR 95), the machine's OCI runtime, and the files that a sandbox needs to run them. */
import { existsSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { join, normalize } from 'node:path';
import { groupOf, NO_OWN_BUILDAH, type ProgramName } from '../../../platform/host/programs.js';
import type { Command } from '../../../platform/host/command.js';
import { buildahArchivePath } from '../../../platform/host/native.js';
import { SYSTEM_ROOTS } from '../../../platform/host/system-roots.js';

export const SYSTEM_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const SYSTEM_DIRECTORIES = ['/usr', '/bin', '/sbin', '/lib', '/lib64'];
/** The dynamic loader's index, Debian's links to programs, and where distributions keep their roots of trust. */
const SYSTEM_FILES = ['/etc/ld.so.cache', '/etc/alternatives', ...SYSTEM_ROOTS];
/** Those of a sandbox that a machine may lack. */
const NEEDED: readonly ProgramName[] = ['mkfs.ext4', 'pivot_root', 'gzip'];

export interface Programs {
  /** An archive, which the sandbox unpacks. */
  readonly buildah: string;
  readonly runtime: string;
  /** All that a sandbox sees of the machine. */
  readonly paths: readonly string[];
}

async function findOnPath(...names: readonly string[]): Promise<string | undefined> {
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
export async function findPrograms(command: Command, find = findOnPath): Promise<Programs | string> {
  for (const name of NEEDED)
    if (!(await find(name))) return `${name} is missing; on Debian, install ${groupOf(name)?.packages.join()}`;
  const buildah = buildahArchivePath(process.arch);
  const runtime = await find('runc', 'crun');
  if (!buildah) return `${NO_OWN_BUILDAH.text}; ${NO_OWN_BUILDAH.remedy}`;
  if (!runtime) return 'it has neither runc nor crun on the PATH';
  const files = await filesOf(command, runtime);
  const others = files.filter((file) => !SYSTEM_DIRECTORIES.some((directory) => file.startsWith(`${directory}/`)));
  const paths = [...SYSTEM_DIRECTORIES, ...SYSTEM_FILES, ...new Set(others)].filter((path) => existsSync(path));
  return { buildah, runtime, paths };
}
