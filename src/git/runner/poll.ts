/** One look at the repository, and whether it calls for a run. Nothing is written. */
import { readFileSync } from 'node:fs';
import { matchesWildcard } from '../../base/wildcards.js';
import { shortHash } from '../../api/skein/compose-names.js';
import { TAGS, type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import { HttpClient } from '../../client/http-client.js';
import { DeployError } from '../../compose/deploy/environment.js';
import { listBranches, type Branches } from '../repository/branches.js';
import { refused, RepositoryError } from '../repository/remote.js';
import { GitSource, type Keys } from '../source.js';
import type { Process } from './context.js';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';

/** The source as its pod's ServiceAccount sees it. */
export function ownSource(name: string, { env, clock }: Process): GitSource {
  const host = env['KUBERNETES_SERVICE_HOST'];
  if (!host) throw new DeployError('this command runs only in the pod that skein git add creates');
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

/** The commits of the branches that the source deploys, then the pinned tags; or why they are unknown. */
export type Listing = ReadonlyMap<string, string> | RepositoryError;

function wantedIn({ heads, tags, defaultBranch }: Branches, settings: GitSettings, status: GitStatus): Listing {
  const { previews, branch, pins = [] } = settings;
  // A repository that is being restored looks like this, and must not cost the previews their data.
  if (heads.size === 0) return refused('the repository has no branches');
  if (previews) return new Map([...heads].filter(([name]) => matchesWildcard(previews.pattern, name)));
  // After `git init --bare`, HEAD may name a branch that was never pushed.
  const usual = [defaultBranch, ...(heads.size === 1 ? heads.keys() : [])].find((one) => one && heads.has(one));
  // Whoever changes the default branch at the forge does not mean to deploy it.
  const name = branch ?? status.branch ?? status.deployments[0]?.branch ?? usual ?? 'main';
  const commit = heads.get(name);
  if (!commit) return refused(`the repository has no branch ${name}; choose another with skein git add --branch`);
  const pinned = pins.filter(({ ref }) => ref.startsWith(TAGS));
  return new Map([[name, commit], ...pinned.map(({ ref }) => [ref, tags.get(ref.slice(TAGS.length)) ?? ''] as const)]);
}

export async function poll(settings: GitSettings, status: GitStatus, keys: Keys, clock: Clock): Promise<Listing> {
  try {
    return wantedIn(await listBranches({ ...settings, ...keys }, clock), settings, status);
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

/** A server that refuses or limits requests is asked less often, the longer that lasts. A `sync` still asks at once. */
export function pauseMs({ intervalMs }: GitSettings, { failure }: GitStatus, nowMs: number): number {
  const lastedMs = nowMs - (failure?.sinceMs ?? nowMs);
  if (failure?.reason === 'Limited') return Math.max(intervalMs, Math.min(60_000 + lastedMs / 2, 15 * 60_000));
  const isRefusal = failure?.reason === 'Denied' || failure?.reason === 'ChangedHost';
  return isRefusal ? Math.max(intervalMs, Math.min(lastedMs / 10, 5 * 60_000)) : intervalMs;
}
