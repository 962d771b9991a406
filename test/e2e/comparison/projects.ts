/** The compared projects: their files are in `projects`, and this says what is done to them and what is observed. */
import { chmod, cp, readdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const COMPARISON = fileURLToPath(new URL('.', import.meta.url));

/** See `look_…` in the probe. */
export type Topic = 'process' | 'privileges' | 'limits' | 'mounts' | 'files' | 'names' | 'neighbours';

export interface Project {
  readonly name: string;
  /** What is observed after the first `up`. Later, only `files` and `names` are. */
  readonly topics: readonly Topic[];
  /**
   * By service, the exit codes with which it is made to end, one after the other. The last service is one that is
   * restarted: by the time that it runs again, the others have had their chance.
   */
  readonly exits?: Readonly<Record<string, readonly (0 | 3)[]>>;
  /** Ports that are asked on the machine, from outside and at localhost. */
  readonly ports?: readonly number[];
  /** An empty directory of the project that belongs to 1000:1000. */
  readonly owned?: string;
  /** It ends after the first `up`. */
  readonly isBrief?: true;
}

export const SAMPLE: Project = {
  name: 'sample',
  topics: ['process', 'files'],
  exits: { once: [3], retries: [3, 3], web: [3] },
  ports: [8081],
};

export const PROJECTS: readonly Project[] = [
  SAMPLE,
  {
    name: 'process',
    topics: ['process', 'privileges', 'limits', 'mounts', 'files'],
    exits: { sharing: [3, 0], deployed: [3, 3], plain: [3], confined: [0], hooked: [3] },
  },
  { name: 'storage', topics: ['mounts', 'files'], exits: { store: [3] } },
  {
    name: 'network',
    topics: ['names', 'privileges', 'limits', 'files'],
    exits: { front: [3], guest: [3] },
    ports: [8082, 8083, 8084, 8085, 8086, 8087, 8088],
  },
  { name: 'neighbours', topics: ['neighbours', 'process', 'files'], owned: 'owned', isBrief: true },
  { name: 'tuning', topics: ['process', 'privileges', 'limits', 'mounts', 'files'], isBrief: true },
  { name: 'build', topics: ['process', 'files'] },
];

/** Both programs only read this project. */
export const UNRUNNABLE = 'unrunnable';

/** The files get the same modes whatever the umask of the checkout was. */
export async function copyProject(name: string, directory: string): Promise<void> {
  for (const part of ['common', name]) await cp(join(COMPARISON, 'projects', part), directory, { recursive: true });
  // This file is too large for one object, and no two of its parts are alike.
  await writeFile(join(directory, 'big'), Array.from({ length: 350_000 }, (_, index) => index).join());
  for (const file of await readdir(directory, { recursive: true })) {
    const path = join(directory, file);
    await chmod(path, (await stat(path)).mode & 0o100 ? 0o755 : 0o644);
  }
}

/** The variables that the projects use. `REV` is what the change changes. */
export const variablesOf = (revision: number, machine: string, outside: string): Record<string, string> => ({
  REV: String(revision),
  KEY: 'hidden',
  MACHINE: machine,
  OUTSIDE: outside,
  ARCHITECTURE: process.arch === 'x64' ? 'amd64' : process.arch,
});
