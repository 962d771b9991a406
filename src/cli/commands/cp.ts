/** `skein cp`: copies files between this machine and a Compose service, by the rules of `docker cp`. */
import { lstatSync, realpathSync, statSync } from 'node:fs';
import { basename, join, posix, resolve } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import type { Command } from 'commander';
import { EXEC_AS } from '../../api/skein/exec-as.js';
import type { Pod } from '../../api/types/core-v1.js';
import { tarOf } from '../../base/tar.js';
import { openProject } from '../compose/operations/deployed.js';
import { entriesAt, unpack } from '../compose/operations/local-archive.js';
import { addProjectOptions, ignoreFlags, type ProjectFlags } from '../compose/project-flags.js';
import { explained } from '../compose/project.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext, TextSink } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { RefusedCommand, runRemote } from '../remote-command.js';

interface Flags extends ProjectFlags {
  readonly index?: string;
  readonly archive?: true;
  readonly followLink?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Copy files to all replicas of a Compose service, or from one: `skein cp db:/backup/dump.sql .`. The image needs sh and tar.',
    )
    .argument('<from>', 'SERVICE:PATH, a path on this machine, or - for a tar archive on standard input')
    .argument('<to>', 'The other side, or - for a tar archive on standard output')
    .option('--index <number>', 'Only this replica, from 1')
    .option('-a, --archive', 'Files that go into a container keep their owners')
    .option('-L, --follow-link', 'If <from> is a link, copy what it leads to');
  ignoreFlags(command, '--all');
  addConnectionOptions(command).action((from: string, to: string, flags: Flags) => cp(from, to, flags, context));
}

/** A path in a container starts at its root. */
function remoteOf(text: string): { service: string; path: string } | undefined {
  const [, service, path] = /^(\w[\w.-]*):(.*)$/s.exec(text) ?? [];
  const isDrive = process.platform === 'win32' && service?.length === 1;
  return service === undefined || isDrive ? undefined : { service, path: `/${path}`.replace(/^\/+/, '/') };
}

const meansContents = (path: string) => path === '.' || /[/\\]\.$/.test(path);

class Container {
  private user = [EXEC_AS, '0:0'];
  private readonly broken = new AbortController();

  constructor(
    private readonly place: { readonly pod: Pod; readonly container: string },
    private readonly flags: Flags,
    private readonly context: CliContext,
  ) {}

  /** Runs a script as root, as `docker cp` would, or as the container's user where the node allows no other. */
  async run(script: string, words: readonly string[], streams: { stdin?: Readable; stdout?: TextSink }): Promise<void> {
    const { broken } = this;
    streams.stdin?.once('error', (error) => broken.abort(error));
    const command = [...this.user, 'sh', '-c', script, 'sh', ...words];
    const remote = { ...this.place, command, stdin: streams.stdin !== undefined, tty: false, signal: broken.signal };
    try {
      const code = await runRemote(remote, this.flags, { ...this.context, ...streams });
      if (code === 126 || code === 127)
        throw new CliError(`cp needs sh and tar in the image of ${this.place.container}`);
      if (code !== 0) throw new CliError(`the copy failed in ${this.place.pod.metadata.name}`);
    } catch (error) {
      broken.signal.throwIfAborted();
      if (!(error instanceof RefusedCommand && error.code === 400 && this.user.length > 0)) throw error;
      this.user = [];
      await this.run(script, words, streams);
    }
  }

  close(): void {
    this.broken.abort();
  }

  /** `real` is the path without links. */
  async look(path: string): Promise<{ kind: string; real: string }> {
    let text = '';
    const stdout = {
      write: (data: string | Buffer) => (text = (text + data.toString()).slice(0, 8192)) !== '',
      once: () => undefined,
    };
    const script =
      'command -v tar >/dev/null || exit 127; ' +
      'if [ -d "$1" ]; then echo directory; elif [ -e "$1" ] || [ -L "$1" ]; then echo file; else echo none; fi; ' +
      'readlink -f "$1" 2>/dev/null || :';
    await this.run(script, [path], { stdout });
    const [kind = '', real] = text.split('\n');
    return { kind, real: real || path };
  }
}

async function upload(from: string, container: Container, to: string, flags: Flags, { stdin }: CliContext) {
  const { kind } = await container.look(to);
  const untar = (directory: string, archive: Readable) =>
    container.run('tar -xf - -C "$1"', [directory], { stdin: archive });
  if (from === '-') {
    if (kind !== 'directory') throw new CliError(`${printable(to)} is no directory in the container`);
    return untar(to, stdin);
  }
  const path = explained(() => (flags.followLink || meansContents(from) ? realpathSync(from) : resolve(from)));
  const isDirectory = explained(() => lstatSync(path)).isDirectory();
  if (kind === 'file' && isDirectory) throw new CliError(`${printable(to)} is a file, and cannot take a directory`);
  if (kind === 'none' && !isDirectory && to.endsWith('/'))
    throw new CliError(`the container has no directory ${printable(to)}`);
  const [directory, name] =
    kind === 'directory'
      ? [to, meansContents(from) ? '' : basename(resolve(from))]
      : [posix.dirname(to), posix.basename(to)];
  await untar(directory, tarOf(entriesAt(path, name, flags.archive === true)));
}

async function download(container: Container, from: string, to: string, flags: Flags, { stdout }: CliContext) {
  const { kind, real } = await container.look(from);
  if (kind === 'none') throw new CliError(`the container has no ${printable(from)}`);
  const path = flags.followLink ? real : from;
  const isContents = meansContents(from) || posix.basename(path) === '';
  const [directory, top] = isContents ? [path, '.'] : [posix.dirname(path), posix.basename(path)];
  const tar = (sink: TextSink) => container.run('tar -cf - -C "$1" -- "$2"', [directory, top], { stdout: sink });
  if (to === '-') return tar(stdout);
  const isInto = statSync(to, { throwIfNoEntry: false })?.isDirectory() === true;
  if (!isInto && kind === 'file' && /[/\\]$/.test(to)) throw new CliError(`there is no directory ${printable(to)}`);
  const target = isInto ? join(realpathSync(to), isContents ? '' : posix.basename(from)) : resolve(to);
  const archive = new PassThrough();
  const sent = tar(archive).then(() => void archive.end());
  sent.catch((error: unknown) => archive.destroy(error as Error));
  await unpack(archive, top, target).catch((error: unknown) => {
    container.close();
    throw error;
  });
  await sent;
}

async function cp(from: string, to: string, flags: Flags, context: CliContext): Promise<void> {
  const [source, target] = [remoteOf(from), remoteOf(to)];
  const remote = source ?? target;
  if (!remote || (source && target)) throw new UsageError('exactly one of the two paths must be SERVICE:PATH');
  const { pods, container } = await (await openProject(flags, context)).replicas(remote.service, flags.index);
  const at = (pod: Pod) => new Container({ pod, container }, flags, context);
  if (source) return download(at(pods[0]), source.path, to, flags, context);
  if (from === '-' && pods.length > 1)
    throw new UsageError('standard input goes to one replica; choose it with --index');
  for (const pod of pods) await upload(from, at(pod), remote.path, flags, context);
}
