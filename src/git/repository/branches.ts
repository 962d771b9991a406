/** Connects to a repository, and lists its branches. An idle runner loads no more of Git than this. */
import { once } from 'node:events';
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText } from '../../base/log.js';
import { notGit, packets, parseAddress, refused, RepositoryError, type Remote, type UploadPack } from './remote.js';

const LISTING_MS = 30_000;
const HEAD = 'symref=HEAD:refs/heads/';

export interface Branches {
  /** The commit of each branch. */
  readonly heads: ReadonlyMap<string, string>;
  readonly defaultBranch: string | undefined;
  /** The object that each tag names: a commit, or an annotated tag. */
  readonly tags: ReadonlyMap<string, string>;
  readonly capabilities: readonly string[];
}

function connectionText(error: unknown): string {
  const text = errorText(error);
  const { code = '' } = error as { code?: string };
  // Node.js adds advice about its own flags.
  return /SELF_SIGNED|UNABLE_TO_(VERIFY|GET_ISSUER)/.test(code)
    ? `${text.split(';', 1)[0]}; give the certificate of its authority with --ca-file`
    : text;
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
  try {
    return await withTimeout(clock, timeoutMs, (signal) => {
      const late = once(signal, 'abort').then(() =>
        Promise.reject(new Error(`timed out after ${timeoutMs / 1_000} s`)),
      );
      return Promise.race([openUploadPack(address, remote, ended.signal).then(work), late]);
    });
  } catch (error) {
    if (error instanceof RepositoryError) throw error;
    throw new RepositoryError('Unreachable', `${address.host}: ${connectionText(error)}`);
  } finally {
    ended.abort();
  }
}

/** A subset of git-check-ref-format, for tags too. */
export const isBranchName = (name: string): boolean =>
  name.length <= 200 && !/[\p{Cc} ~^:?*[\\]|\.\./u.test(name) && name.split('/').every((part) => /^[^.]/.test(part));

export function branchesIn(advertisement: Buffer): Branches {
  const heads = new Map<string, string>();
  const tags = new Map<string, string>();
  let capabilities: string[] = [];
  for (const [content] of packets(advertisement)) {
    if (content.length === 0) {
      const defaultBranch = capabilities.find((one) => one.startsWith(HEAD))?.slice(HEAD.length);
      return { heads, defaultBranch, tags, capabilities };
    }
    const [line = '', offered] = content.toString().trimEnd().split('\0');
    if (offered !== undefined) capabilities = offered.split(' ');
    if (offered?.includes('object-format=sha256')) throw refused('repositories with SHA-256 are not supported');
    const [, id, kind, name = ''] = /^([\da-f]{40}) refs\/(heads|tags)\/(.+)$/.exec(line) ?? [];
    if (id && isBranchName(name)) (kind === 'heads' ? heads : tags).set(name, id);
  }
  // A list that was cut off must not pass for one without the remaining branches.
  throw notGit();
}

export const listBranches = (remote: Remote, clock: Clock): Promise<Branches> =>
  withUploadPack(remote, clock, LISTING_MS, async (server) => {
    await server.decline?.();
    return branchesIn(server.advertisement);
  });
