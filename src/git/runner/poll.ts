/** One look at the repository, and whether it calls for a run. Nothing is written. */
import { readFileSync } from 'node:fs';
import { shortHash } from '../../api/skein/compose-names.js';
import type { GitSettings, GitStatus } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import { HttpClient } from '../../client/http-client.js';
import type { CliContext } from '../../cli/context.js';
import { CliError } from '../../cli/failure.js';
import { listBranches, type Branches } from '../repository/branches.js';
import { refused, RepositoryError } from '../repository/remote.js';
import { GitSource, type Keys } from '../source.js';
import { matchesWildcard } from '../wildcards.js';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';

/** The source as its pod's ServiceAccount sees it. */
export function ownSource(name: string, { env, clock }: CliContext): GitSource {
  const host = env['KUBERNETES_SERVICE_HOST'];
  if (!host) throw new CliError('this command runs only in the pod that skein git add creates');
  const options = {
    server: `https://${host.includes(':') ? `[${host}]` : host}:${env['KUBERNETES_SERVICE_PORT']}`,
    ca: readFileSync(`${ACCOUNT}/ca.crt`, 'utf8'),
    // The kubelet replaces the token before it expires.
    get token() {
      return readFileSync(`${ACCOUNT}/token`, 'utf8');
    },
    userAgent: 'skein-git',
    overloadRetries: 10,
    requestTimeoutMs: 20_000,
  };
  return new GitSource(new HttpClient({ clock }, options), name);
}

/** The commits of the branches that the source deploys, or why they are unknown. */
export type Listing = ReadonlyMap<string, string> | RepositoryError;

function wantedIn({ heads, defaultBranch }: Branches, { previews, branch }: GitSettings): Listing {
  // A repository that is being restored looks like this, and must not cost the previews their data.
  if (heads.size === 0) return refused('the repository has no branches');
  if (previews) return new Map([...heads].filter(([name]) => matchesWildcard(previews.pattern, name)));
  const name = branch ?? defaultBranch ?? 'main';
  const commit = heads.get(name);
  return commit ? new Map([[name, commit]]) : refused(`the repository has no branch ${name}`);
}

export async function poll(settings: GitSettings, keys: Keys, clock: Clock): Promise<Listing> {
  try {
    return wantedIn(await listBranches({ ...settings, ...keys }, clock), settings);
  } catch (error) {
    if (error instanceof RepositoryError) return error;
    throw error;
  }
}

/** The text of a failure may differ each time, and is no reason to write the status again. */
export const hashOf = (listing: Listing): string =>
  shortHash(listing instanceof RepositoryError ? listing.reason : [...listing]);

/** Whether a run is needed even if no branch has changed. */
export const isDue = ({ sync }: GitSettings, status: GitStatus, nowMs: number): boolean =>
  status.seen === undefined || status.sync !== sync.number || nowMs >= (status.dueMs ?? Infinity);
