/** Shows a deployment's result beside its commit, at GitHub, GitLab, Gitea or Forgejo. */
import type { GitDeployment, GitResult, GitSettings } from '../../api/skein/git-sources.js';
import { httpsFetch } from '../../platform/net/https-fetch.js';
import { parseAddress } from '../repository/remote.js';
import { failureText, type Run } from './context.js';

/** These forges offer SSH on port 443 under another name. */
const SSH_ALIASES = new Map([
  ['ssh.github.com', 'github.com'],
  ['altssh.gitlab.com', 'gitlab.com'],
]);

type Outcome = Pick<GitDeployment, 'commit' | 'namespace' | 'urls'> & { readonly result: GitResult | 'Superseded' };

function stateOf({ result }: Outcome, isGitLab: boolean): string {
  if (result === 'Deployed') return 'success';
  if (result === 'Deploying') return 'pending';
  if (result === 'Superseded') return isGitLab ? 'canceled' : 'error';
  return isGitLab ? 'failed' : 'failure';
}

/** Everyone who may read the repository sees a status, so it has no text from the deployment. */
export function statusRequest(source: string, settings: GitSettings, deployment: Outcome) {
  const { commit, result, namespace, urls } = deployment;
  const { protocol, host: written, port, path } = parseAddress(settings.url);
  const host = SSH_ALIASES.get(written) ?? written;
  const own = `https://${host}${protocol === 'https' ? `:${port}` : ''}/api/${host.includes('gitlab') ? 'v4' : 'v1'}`;
  const api = settings.statusUrl ?? (host === 'github.com' ? 'https://api.github.com' : own);
  const isGitLab = api.endsWith('/v4');
  const repository = path.replaceAll(/^\/|\.git$/g, '');
  const project = isGitLab
    ? `projects/${encodeURIComponent(repository)}`
    : `repos/${repository.split('/').slice(-2).join('/')}`;
  const body = {
    state: stateOf(deployment, isGitLab),
    context: `skein/${settings.previews ? source : namespace}`,
    description: result === 'Deployed' ? result : `${result}; see skein git logs ${source}`,
    target_url: result === 'Deployed' ? urls?.find((url) => !url.includes('*')) : undefined,
  };
  return { url: `${api}/${project}/statuses/${commit}`, body };
}

/** A failure is only logged. */
export async function postCommitStatus(
  { source, settings, keys, clock }: Run,
  deployment: Outcome,
  log: { write(text: string): unknown },
): Promise<void> {
  if (!keys.statusToken) return;
  const { url, body } = statusRequest(source.name, settings, deployment);
  const headers = {
    authorization: `Bearer ${keys.statusToken}`,
    'content-type': 'application/json',
    'user-agent': 'skein',
  };
  const fetch = httpsFetch(clock, { ca: settings.ca, timeoutMs: 10_000, maxBytes: 65_536 });
  const failure = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) }).then(
    ({ ok, status }) => (ok ? undefined : `${url} answers with status ${status}`),
    failureText,
  );
  if (failure) log.write(`Warning: the commit's status was not set: ${failure}\n`);
}

export const isPending = ({ result }: GitDeployment): boolean => result === 'Deploying' || result === 'Waiting';

/** Ends the status of a deployment that will not be finished. At GitLab, its pipeline would run for ever. */
export async function abandon(run: Run, deployment: GitDeployment | undefined): Promise<void> {
  if (deployment && isPending(deployment))
    await postCommitStatus(run, { ...deployment, result: 'Superseded' }, run.stdout);
}
