/** Shows a deployment's result beside its commit, at GitHub, GitLab, Gitea or Forgejo. */
import type { GitDeployment, GitSettings } from '../../api/skein/git-sources.js';
import { httpsFetch } from '../../platform/net/https-fetch.js';
import { systemText } from '../../cli/failure.js';
import { parseAddress } from '../repository/remote.js';
import type { Run } from './context.js';

/** Everyone who may read the repository sees a status, so it has no text from the deployment. */
export function statusRequest(source: string, settings: GitSettings, deployment: GitDeployment) {
  const { commit, result, namespace, urls } = deployment;
  const { protocol, host, port, path } = parseAddress(settings.url);
  const own = `https://${host}${protocol === 'https' ? `:${port}` : ''}/api/${host.includes('gitlab') ? 'v4' : 'v1'}`;
  const api = settings.statusUrl ?? (host === 'github.com' ? 'https://api.github.com' : own);
  const isGitLab = api.endsWith('/v4');
  const repository = path.replaceAll(/^\/|\.git$/g, '');
  const project = isGitLab
    ? `projects/${encodeURIComponent(repository)}`
    : `repos/${repository.split('/').slice(-2).join('/')}`;
  const failed = isGitLab ? 'failed' : 'failure';
  const body = {
    state: result === 'Deployed' ? 'success' : result === 'Deploying' ? 'pending' : failed,
    context: `skein/${settings.previews ? source : namespace}`,
    description: result === 'Deployed' ? result : `${result}; see skein git logs ${source}`,
    target_url: result === 'Deployed' ? urls?.find((url) => !url.includes('*')) : undefined,
  };
  return { url: `${api}/${project}/statuses/${commit}`, body };
}

/** A failure is only logged. */
export async function postCommitStatus(
  { source, settings, keys, clock }: Run,
  deployment: GitDeployment,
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
    systemText,
  );
  if (failure) log.write(`Warning: the commit's status was not set: ${failure}\n`);
}
