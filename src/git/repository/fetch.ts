/** Fetches the last commit of a branch into memory. Nothing is checked out, so no name in it becomes a real path. */
import fs from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { fetch, init, readBlob, readCommit, readTree, setConfig, type HttpClient } from 'isomorphic-git';
import { oneLine } from '../../api/problems/text.js';
import type { Clock } from '../../base/clock.js';
import { quote } from '../../compose/problems.js';
import { systemText } from '../../cli/failure.js';
import { withUploadPack } from './branches.js';
import { checkPack, MAX_ENTRIES, MAX_UNPACKED_BYTES, tooLarge, tooMany } from './pack-limits.js';
import { refused, RepositoryError, SERVICE_HEADER, type Remote, type UploadPack } from './remote.js';
import type { Directory, Entry } from './tree.js';

const FETCH_MS = 5 * 60_000;
const MAX_DEPTH = 64;

export interface Commit {
  readonly id: string;
  readonly subject: string;
  readonly root: Directory;
}

/** isomorphic-git speaks only HTTP, whose two bodies are those of the conversation over SSH too. */
const asHttp = (server: UploadPack): HttpClient => ({
  async request({ url, body }) {
    const answer = body
      ? await server.request(await buffer(Readable.from(body)))
      : Buffer.concat([SERVICE_HEADER, server.advertisement]);
    if (body) checkPack(answer);
    const headers = { 'content-type': `application/x-git-upload-pack-${body ? 'result' : 'advertisement'}` };
    const chunks = Readable.from(answer)[Symbol.asyncIterator]() as AsyncIterableIterator<Uint8Array>;
    return { url, statusCode: 200, statusMessage: 'OK', headers, body: chunks };
  },
});

async function readAll(store: { fs: typeof fs; gitdir: string; cache: object }, id: string): Promise<Commit> {
  // A tree can name one object any number of times. It is read once, and counted each time.
  const known = new Map<string, { entry: Entry; count: number; bytes: number }>();
  const total = { count: 0, bytes: 0 };
  async function read(oid: string, mode: string, depth: number): Promise<Entry> {
    if (mode === '160000') return { kind: 'submodule' };
    if (mode === '040000') return directory(oid, depth + 1);
    const { blob } = await readBlob({ ...store, oid });
    total.bytes += blob.length;
    const content = Buffer.from(blob.buffer, blob.byteOffset, blob.length);
    if (mode === '120000') return { kind: 'link', target: content.toString('utf8', 0, 4_096) };
    return { kind: 'file', mode: mode === '100755' ? 0o755 : 0o644, content };
  }
  async function directory(tree: string, depth: number): Promise<Directory> {
    if (depth > MAX_DEPTH) throw refused(`the commit has directories deeper than ${MAX_DEPTH} levels`);
    const entries = new Map<string, Entry>();
    for (const { path: name, oid, mode } of (await readTree({ ...store, oid: tree })).tree) {
      if (/^\.{0,2}$|\//.test(name) || name.length > 255) throw refused(`the commit has a file named ${quote(name)}`);
      const [key, before] = [`${depth} ${mode} ${oid}`, { ...total }];
      const found = known.get(key) ?? {
        entry: await read(oid, mode, depth),
        count: total.count - before.count + 1,
        bytes: total.bytes - before.bytes,
      };
      known.set(key, found);
      entries.set(name, found.entry);
      if ((total.count = before.count + found.count) > MAX_ENTRIES) throw tooMany();
      if ((total.bytes = before.bytes + found.bytes) > MAX_UNPACKED_BYTES) throw tooLarge();
    }
    return { kind: 'directory', entries };
  }
  const { message, tree } = (await readCommit({ ...store, oid: id })).commit;
  return { id, subject: oneLine(message.split('\n', 1)[0] ?? '', 100), root: await directory(tree, 0) };
}

/** Rejects with a {@link RepositoryError}. */
export async function fetchCommit(remote: Remote, branch: string, clock: Clock): Promise<Commit> {
  const store = { fs, gitdir: await mkdtemp(join(tmpdir(), 'skein-git-')), cache: {} };
  try {
    await init({ ...store, bare: true });
    await setConfig({ ...store, path: 'remote.origin.fetch', value: '+refs/heads/*:refs/remotes/origin/*' });
    // The whole name is given, because a tag of the same name would come first.
    const wanted = {
      url: 'https://repository.invalid/',
      remoteRef: `refs/heads/${branch}`,
      singleBranch: true,
      depth: 1,
    };
    const { fetchHead } = await withUploadPack(remote, clock, FETCH_MS, (server) =>
      fetch({ ...store, ...wanted, http: asHttp(server) }),
    );
    if (!fetchHead) throw refused('the repository is empty');
    return await readAll(store, fetchHead);
  } catch (error) {
    throw error instanceof RepositoryError ? error : refused(`the commit cannot be read: ${systemText(error)}`);
  } finally {
    await rm(store.gitdir, { recursive: true, force: true });
  }
}
