/** `skein git` on real hosts, with real `git`, OpenSSH and HTTPS. All but the last part run with `SKEIN_GIT_HOSTS=1` too. */
import { useCluster } from '../e2e/harness/cluster.js';
import { PATIENCE_MS } from '../e2e/harness/git.js';
import { deployments } from './git/deployments.js';
import { everyday } from './git/everyday.js';
import { withGitea } from './git/gitea.js';
import { buildsAndPreviews } from './git/previews.js';
import { runnerLoss } from './git/runner-loss.js';

describe('deployments from Git', function () {
  this.timeout(3 * PATIENCE_MS);
  const cluster = useCluster(Number(process.env['SKEIN_GIT_HOSTS'] ?? 3));

  const parts = {
    'of several projects': deployments,
    'of an ordinary repository': everyday,
    'with builds and previews': buildsAndPreviews,
    'at Gitea': withGitea,
    'that lose their runner': runnerLoss,
  };
  for (const [title, part] of Object.entries(parts)) {
    describe(title, () => {
      after(() => cluster.kubectlMust(1, ['delete', 'namespaces', '-l', 'git.skein.dev/runner', '--wait=false']));
      part(cluster);
    });
  }
});
