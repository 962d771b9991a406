/** Connects to a repository, and lists its branches. An idle runner loads no more of Git than this. */
import type { Clock } from '../../base/clock.js';
import { systemText } from '../../cli/failure.js';
import { notGit, packets, parseAddress, refused, RepositoryError, type Remote, type UploadPack } from './remote.js';

const LISTING_MS = 30_000;

export interface Branches {
  /** The commit of each branch. */
  readonly heads: ReadonlyMap<string, string>;
  readonly defaultBranch: string | undefined;
}

/** Rejects with a {@link RepositoryError}. */
export async function withUploadPack<T>(
  remote: Remote,
  clock: Clock,
  timeoutMs: number,
  work: (server: UploadPack) => Promise<T>,
): Promise<T> {
  const address = parseAddress(remote.url);
  const { openUploadPack } = await (address.protocol === 'ssh' ? import('./ssh.js') : import('./https.js'));
  const ended = new AbortController();
  const late = clock
    .sleep(timeoutMs, ended.signal)
    .then(() => Promise.reject(new Error(`timed out after ${timeoutMs / 1_000} s`)));
  try {
    return await Promise.race([openUploadPack(address, remote, ended.signal).then(work), late]);
  } catch (error) {
    if (error instanceof RepositoryError) throw error;
    throw new RepositoryError('Unreachable', `${address.host}: ${systemText(error)}`);
  } finally {
    ended.abort();
  }
}

/** A subset of git-check-ref-format. A name becomes a path while it is fetched. */
export const isBranchName = (name: string): boolean =>
  name.length <= 200 && !/[\p{Cc} ~^:?*[\\]|\.\./u.test(name) && name.split('/').every((part) => /^[^.]/.test(part));

export function branchesIn(advertisement: Buffer): Branches {
  const heads = new Map<string, string>();
  let defaultBranch: string | undefined;
  for (const [content] of packets(advertisement)) {
    if (content.length === 0) return { heads, defaultBranch };
    const [line = '', capabilities = ''] = content.toString().trimEnd().split('\0');
    if (capabilities.includes('object-format=sha256')) throw refused('repositories with SHA-256 are not supported');
    defaultBranch ??= /symref=HEAD:refs\/heads\/(\S+)/.exec(capabilities)?.[1];
    const [, commit, name = ''] = /^([\da-f]{40}) refs\/heads\/(.+)$/.exec(line) ?? [];
    if (commit && isBranchName(name)) heads.set(name, commit);
  }
  // A list that was cut off must not pass for one without the remaining branches.
  throw notGit();
}

export const listBranches = (remote: Remote, clock: Clock): Promise<Branches> =>
  withUploadPack(remote, clock, LISTING_MS, async (server) => {
    await server.decline?.();
    return branchesIn(server.advertisement);
  });
