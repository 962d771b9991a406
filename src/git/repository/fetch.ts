/** Fetches one commit into memory (gitprotocol-pack). Nothing is checked out, so no name in it becomes a real path. */
import fs from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { indexPack, init, readBlob, readCommit, readObject } from 'isomorphic-git';
import { oneLine } from '../../api/problems/text.js';
import { shortCommit, TAGS } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { quote } from '../../compose/problems.js';
import { branchesIn, withUploadPack } from './branches.js';
import { checkedPack, MAX_ENTRIES, MAX_UNPACKED_BYTES, tooLarge, tooMany } from './pack-limits.js';
import { refused, RepositoryError, type Remote, type UploadPack } from './remote.js';
import type { Directory, Entry } from './tree.js';

const FETCH_MS = 5 * 60_000;
const MAX_DEPTH = 64;
/** How far back a branch is searched for a commit that the server does not send by its id. */
export const SEARCHED_COMMITS = 100;
const PACK = 'objects/pack/pack-fetched.pack';
const ID_BYTES = 20;

export interface Commit {
  readonly id: string;
  readonly subject: string;
  readonly root: Directory;
}

interface Store {
  readonly fs: typeof fs;
  readonly gitdir: string;
  readonly cache: object;
}

/** isomorphic-git's own reader refuses a whole tree for one name that Windows could not check out. */
async function* entriesIn(store: Store, oid: string): AsyncGenerator<{ mode: number; name: string; oid: string }> {
  const { type, object } = await readObject({ ...store, oid, format: 'content' });
  if (type !== 'tree') throw new Error('a directory is no tree');
  const bytes = Buffer.from(object as Uint8Array);
  for (let start = 0; start < bytes.length;) {
    const space = bytes.indexOf(' ', start);
    const end = bytes.indexOf(0, space);
    if (space < 0 || end < 0 || end + ID_BYTES >= bytes.length) throw new Error('a tree is damaged');
    const mode = Number.parseInt(bytes.toString('latin1', start, space), 8);
    start = end + 1 + ID_BYTES;
    yield { mode, name: bytes.toString('utf8', space + 1, end), oid: bytes.toString('hex', end + 1, start) };
  }
}

async function readAll(store: Store, id: string): Promise<Commit> {
  // A tree can name one object any number of times. It is read once, and counted each time.
  const known = new Map<string, { entry: Entry; count: number; bytes: number }>();
  const total = { count: 0, bytes: 0 };
  async function read(oid: string, mode: number, depth: number): Promise<Entry> {
    if (mode === 0o160000) return { kind: 'submodule' };
    if (mode === 0o040000) return directory(oid, depth + 1);
    const { blob } = await readBlob({ ...store, oid });
    total.bytes += blob.length;
    const content = Buffer.from(blob.buffer, blob.byteOffset, blob.length);
    if (mode === 0o120000) return { kind: 'link', target: content.toString('utf8', 0, 4_096) };
    return { kind: 'file', mode: mode & 0o100 ? 0o755 : 0o644, content };
  }
  async function directory(tree: string, depth: number): Promise<Directory> {
    if (depth > MAX_DEPTH) throw refused(`the commit has directories deeper than ${MAX_DEPTH} levels`);
    const entries = new Map<string, Entry>();
    for await (const { name, oid, mode } of entriesIn(store, tree)) {
      if (/^\.{0,2}$|\/|^\.git$/.test(name) || name.length > 255)
        throw refused(`the commit has a file named ${quote(name)}`);
      const key = `${depth} ${mode} ${oid}`;
      const before = { ...total };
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
  // The id of an annotated tag leads to its commit.
  const { oid, commit } = await readCommit({ ...store, oid: id });
  const subject = oneLine(commit.message.split('\n', 1)[0] ?? '', 100);
  return { id: oid, subject, root: await directory(commit.tree, 0) };
}

const packet = (line: string) => `${(line.length + 5).toString(16).padStart(4, '0')}${line}\n`;

async function download(server: UploadPack, branch: string, pinned: string | undefined) {
  const { heads, tags, capabilities } = branchesIn(server.advertisement);
  const tag = pinned?.startsWith(TAGS) ? pinned.slice(TAGS.length) : undefined;
  const id = tag === undefined ? (pinned ?? heads.get(branch)) : tags.get(tag);
  if (!id) throw refused(`the repository has no ${tag === undefined ? `branch ${branch}` : `tag ${tag}`}`);
  const isOffered =
    [...heads.values(), ...tags.values()].includes(id) || capabilities.includes('allow-reachable-sha1-in-want');
  const wanted = isOffered ? id : heads.get(branch);
  if (!wanted) throw refused(`the repository has no branch ${branch}`);
  // Azure DevOps and CodeCommit refuse a fetch without `multi_ack_detailed`.
  const chosen = ['multi_ack_detailed', 'side-band-64k', 'ofs-delta', 'no-progress'].filter((one) =>
    capabilities.includes(one),
  );
  const request = [
    packet(['want', wanted, ...chosen, 'agent=git/skein'].join(' ')),
    packet(`deepen ${isOffered ? 1 : SEARCHED_COMMITS}`),
    '0000',
    packet('done'),
  ];
  try {
    return { id, pack: checkedPack(await server.request(Buffer.from(request.join('')))) };
  } catch (error) {
    const isUnknown = id === pinned && error instanceof RepositoryError && error.reason === 'Denied';
    throw isUnknown ? refused(`the commit ${shortCommit(id)} cannot be fetched: ${error.message}`) : error;
  }
}

/**
 * The last commit of the branch, unless `pinned` has the id of another, or the whole name of a tag. Rejects with a
 * {@link RepositoryError}.
 */
export async function fetchCommit(remote: Remote, branch: string, clock: Clock, pinned?: string): Promise<Commit> {
  const store = { fs, gitdir: await mkdtemp(join(tmpdir(), 'skein-git-')), cache: {} };
  try {
    await init({ ...store, bare: true });
    const { id, pack } = await withUploadPack(remote, clock, FETCH_MS, (server) => download(server, branch, pinned));
    await writeFile(join(store.gitdir, PACK), pack);
    const { oids } = await indexPack({ ...store, dir: store.gitdir, filepath: PACK });
    if (oids.includes(id)) return await readAll(store, id);
    throw refused(`${shortCommit(id)} is not among the last ${SEARCHED_COMMITS} commits of ${branch}; give it a tag`);
  } catch (error) {
    throw error instanceof RepositoryError ? error : refused(`the commit cannot be read: ${errorText(error)}`);
  } finally {
    await rm(store.gitdir, { recursive: true, force: true });
  }
}
