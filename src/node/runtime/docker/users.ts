/**
 * Resolves the user that a container runs as on Docker, whose API neither reports it nor has a switch for the groups of
 * the image's `/etc/group`.
 */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type * as TarStream from 'tar-stream';
import { resolveUser } from '../container-user.js';
import { RuntimeError, type ContainerConfig, type ProcessUser } from '../runtime.js';
import { statusOf, type DockerEngine } from './engine.js';

const MAX_FILE_BYTES = 4 << 20;
const MAX_LINKS = 8;
const MAX_KNOWN = 200;

/** Undefined when the process is gone. */
export async function userOfProcess(pid: number): Promise<ProcessUser | undefined> {
  const lines = (await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '')).split('\n');
  const ids = (name: string) => (lines.find((line) => line.startsWith(`${name}:`))?.match(/\d+/g) ?? []).map(Number);
  const [[uid], [gid]] = [ids('Uid'), ids('Gid')];
  return uid === undefined || gid === undefined ? undefined : { uid, gid, additionalGids: ids('Groups') };
}

/** Docker leaves out the image's groups when it is given both a user and a group. So the group is looked up here. */
export class StrictUsers {
  private readonly known = new Map<string, Promise<string>>();

  constructor(
    private readonly engine: DockerEngine,
    private readonly scope: string,
  ) {}

  /** `user:group` for a container. `imageUser` is that of the image's configuration. */
  of({ imageId, user }: ContainerConfig, imageUser: string): Promise<string> {
    const wanted = user ?? imageUser;
    if (/:./.test(wanted)) return Promise.resolve(wanted);
    const key = `${imageId} ${wanted}`;
    const known = this.known.get(key);
    if (known) return known;
    if (this.known.size >= MAX_KNOWN) this.known.clear();
    const found = this.lookUp(imageId, wanted);
    this.known.set(key, found);
    found.catch(() => this.known.delete(key));
    return found;
  }

  /** Does the lookup in a container that is never started. */
  private async lookUp(imageId: string, wanted: string): Promise<string> {
    const body = {
      Image: imageId,
      Entrypoint: ['none'],
      NetworkDisabled: true,
      Labels: { 'skein.dev/probe': this.scope },
    };
    const request = { method: 'POST', path: '/containers/create', query: {}, body, answer: 'json' } as const;
    const { Id } = await this.engine.dial<{ Id: string }>(request, { code: 'ERR_CREATE_CONTAINER' });
    try {
      const { uid, gid } = resolveUser({ passwd: await this.read(Id, '/etc/passwd'), group: '' }, wanted, [], true);
      return `${uid}:${gid}`;
    } finally {
      await this.engine.call((docker, cancellable) => docker.getContainer(Id).remove({ v: true, ...cancellable }));
    }
  }

  /** Empty when there is no such regular file. */
  private async read(id: string, path: string, links = 0): Promise<string> {
    const archive = await this.engine
      .call((docker, cancellable) => docker.getContainer(id).getArchive({ path, ...cancellable }) as Promise<Readable>)
      .catch((error: unknown) => (statusOf(error) === 404 ? undefined : Promise.reject(error as Error)));
    if (!archive) return '';
    const entries = (createRequire(import.meta.url)('tar-stream') as typeof TarStream).extract();
    archive.on('error', (error) => entries.destroy(error)).pipe(entries);
    try {
      const { value: entry } = (await entries[Symbol.asyncIterator]().next()) as {
        value?: Readable & { header: TarStream.Header };
      };
      const { type, size = 0, linkname } = entry?.header ?? {};
      if (type === 'symlink' && linkname && links < MAX_LINKS) {
        return await this.read(id, posix.resolve(posix.dirname(path), linkname), links + 1);
      }
      if (!entry || type !== 'file') return '';
      if (size > MAX_FILE_BYTES)
        throw new RuntimeError('ERR_CREATE_CONTAINER', `the image's ${path} is larger than 4 MiB`);
      return await text(entry);
    } finally {
      archive.destroy();
    }
  }
}
