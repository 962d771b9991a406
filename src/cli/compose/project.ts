/** The Compose project that a command line means, read from this machine's disk. */
import { closeSync, openSync, readdirSync, readSync, realpathSync, statSync } from 'node:fs';
import { dns1123Label } from '../../api/names.js';
import type { Files } from '../../compose/files.js';
import { ComposeError, type Warn } from '../../compose/problems.js';
import { readProject, type Project } from '../../compose/read/project.js';
import { child, itemsOf, textOf } from '../../compose/read/tree.js';
import { objectName } from '../../compose/translate/names.js';
import type { Warnings } from '../../compose/warnings.js';
import { nativePath, portablePath } from '../../compose/windows-paths.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';
import type { ProjectFlags } from './project-flags.js';

export { addProjectOptions, repeated, type ProjectFlags } from './project-flags.js';

const IS_WINDOWS = process.platform === 'win32';

/** A path of this system, as a project is read with it. */
export const projectPath = (path: string): string => (IS_WINDOWS ? portablePath(path) : path);
const ownPath = (path: string) => (IS_WINDOWS ? nativePath(path) : path);

export const diskFiles: Files = {
  stat(path) {
    try {
      const stats = statSync(ownPath(path));
      const kind = stats.isFile() ? 'file' : stats.isDirectory() ? 'directory' : 'other';
      // A pipe, as in `-f <(…)`, has no path.
      const realPath = kind === 'other' ? path : projectPath(realpathSync(ownPath(path)));
      // Windows has neither owners nor a bit for programs. Docker Desktop lets every file be run too.
      if (IS_WINDOWS) return { kind, mode: 0o755, realPath };
      return { kind, mode: stats.mode & 0o777, owner: `${stats.uid}:${stats.gid}`, realPath };
    } catch (error) {
      if (['ENOENT', 'ENOTDIR', 'ELOOP', 'ERR_INVALID_ARG_VALUE'].includes((error as NodeJS.ErrnoException).code ?? ''))
        return undefined;
      throw error;
    }
  },
  read(path, maxBytes) {
    const file = openSync(ownPath(path), 'r');
    try {
      const buffer = Buffer.allocUnsafe(maxBytes);
      let size = 0;
      for (let count = 1; count > 0 && size < maxBytes; size += count)
        count = readSync(file, buffer, size, maxBytes - size, null);
      return Uint8Array.from(buffer.subarray(0, size));
    } finally {
      closeSync(file);
    }
  },
  list: (path) => readdirSync(ownPath(path)),
};

export function printWarnings(warnings: Warnings, { stderr }: CliContext): void {
  for (const line of warnings.lines()) stderr.write(`${printable(line)}\n`);
}

/** Gives each problem of a project its own line of the error output. */
export function explained<T>(work: () => T): T {
  try {
    return work();
  } catch (cause) {
    // The error of a file operation names a path from the project.
    const problems = cause instanceof ComposeError ? cause.problems : [systemText(cause)];
    throw new CliError(problems.map(printable).join('\nerror: '), 1, { cause });
  }
}

export function loadProject(flags: ProjectFlags, { env, homeDir }: CliContext, warn: Warn): Project {
  const options = {
    cwd: projectPath(process.cwd()),
    homeDir: projectPath(homeDir),
    env,
    paths: flags.file,
    envFiles: flags.envFile,
    profiles: flags.profile,
    name: flags.projectName,
    directory: flags.projectDirectory,
  };
  if (flags.file?.includes('-')) throw new UsageError('a Compose file is not read from standard input; name a file');
  return explained(() => readProject(options, diskFiles, warn));
}

export function namespaceOf({ namespace }: ProjectFlags, project: string): string {
  if (namespace !== undefined && dns1123Label(namespace).length > 0)
    throw new UsageError(`"${printable(namespace)}" is not a valid namespace`);
  if (namespace === undefined && objectName(project).startsWith('kube-')) {
    throw new UsageError("namespaces that begin with kube- are the cluster's own; choose another with -n or -p");
  }
  return namespace ?? objectName(project);
}

/** The project with the profiles of these services enabled. */
export function projectWith(
  keys: readonly string[],
  flags: ProjectFlags,
  context: CliContext,
  warn: Warn = () => undefined,
): Project {
  const project = loadProject(flags, context, warn);
  const profiles = keys.flatMap((key) => {
    if (child(child(project.model, 'services'), key)) return [];
    const own = itemsOf(child(project.disabled.get(key), 'profiles'), 'profiles');
    if (own.length === 0) throw new CliError(printable(`the project ${project.name} has no service ${key}`));
    return own.map((one) => textOf(one, 'a profile'));
  });
  if (profiles.length === 0) return project;
  const enabled = flags.profile ?? (project.lookup('COMPOSE_PROFILES') ?? '').split(',').map((one) => one.trim());
  return loadProject({ ...flags, profile: [...enabled, ...profiles] }, context, warn);
}
