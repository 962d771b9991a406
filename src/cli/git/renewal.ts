/** A runner has the release that its node ran when it started, so the end of an upgrade replaces it. */
import { isForbidden } from '../../api/errors.js';
import { releaseOf } from '../../api/features/version.js';
import { DEPLOYMENTS, NAMESPACES, NODES } from '../../api/resource.js';
import { RUNNER, RUNNER_LABEL, RUNNER_RELEASE } from '../../api/skein/git-sources.js';
import { errorText } from '../../base/log.js';
import { packageVersion } from '../../platform/host/package-version.js';
import { printable } from '../../base/printable.js';
import type { HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import { GitSource } from '../../git/source.js';

/** The releases that the nodes run. For a user who may not list them, that of the command line must do. */
export async function clusterRelease(client: HttpClient): Promise<string> {
  const nodes = await client.list(NODES).catch(unless(isForbidden));
  const releases = nodes?.items.flatMap(({ status }) => releaseOf(status?.nodeInfo?.kubeletVersion) ?? []);
  return releases ? [...new Set(releases)].sort().join() : packageVersion();
}

/** Resolves with whether the runner is replaced. Its successor continues a deployment that has begun. */
async function renew(source: GitSource, release: string): Promise<boolean> {
  const { client, namespace } = source;
  const runner = await source.find(DEPLOYMENTS, namespace, RUNNER);
  if (!runner || runner.spec?.template.metadata?.annotations?.[RUNNER_RELEASE] === release) return false;
  const template = { metadata: { annotations: { [RUNNER_RELEASE]: release } } };
  await client.patch(DEPLOYMENTS, namespace, RUNNER, 'merge', { spec: { template } });
  return true;
}

/** A failure is only reported, because the machines are upgraded and the runners work with them. */
export async function renewRunners(client: HttpClient, say: (line: string) => void): Promise<void> {
  try {
    const release = await clusterRelease(client);
    for (const { metadata } of (await client.list(NAMESPACES, { labelSelector: RUNNER_LABEL })).items) {
      const source = new GitSource(client, metadata.labels?.[RUNNER_LABEL] ?? '');
      if (source.namespace === metadata.name && (await renew(source, release)))
        say(`the runner of the Git source ${source.name} restarts with the new release`);
    }
  } catch (error) {
    say(`Git runners may keep their release until you repeat skein git add: ${printable(errorText(error))}`);
  }
}
