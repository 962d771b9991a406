/** Builds on a real node. `SKEIN_E2E_RUNTIME` chooses another runtime. */
import { BASE, BUILD_PATIENCE_MS, useBuilds } from '../e2e/harness/builds.js';
import { openRegistry } from '../e2e/harness/registry.js';
import { baseImages } from './builds/base-images.js';
import { confinement } from './builds/confinement.js';
import { dockerfileReference } from './builds/reference.js';
import { cacheAndOptions } from './builds/cache-and-options.js';

describe('builds', function () {
  this.timeout(BUILD_PATIENCE_MS);
  const lab = useBuilds();
  describe('the Dockerfile reference', () => dockerfileReference(lab));
  describe('the cache, and the options of a Compose file', () => cacheAndOptions(lab));
  describe('limits and confinement', () => confinement(lab));
  if (lab.cluster.lab.runtime === 'docker') describe("the images of the node's engine", () => baseImages(lab));
});

describe('builds on a worker', function () {
  this.timeout(BUILD_PATIENCE_MS);
  const { cluster, builds } = useBuilds({ onWorker: true });

  it("use the project's pull secret", async () => {
    const registry = await openRegistry(cluster.lab, 2, { 'team/base': 'ada:right' });
    try {
      await builds(`FROM ${BASE}\nRUN <<END\ntrue\nEND\n`);
      const login = [`--docker-server=${registry.address}`, '--docker-username=ada', '--docker-password=right'];
      await cluster.kubectlMust(1, ['create', '-n', 'shop', 'secret', 'docker-registry', 'login', ...login]);
      const patch = JSON.stringify({ imagePullSecrets: [{ name: 'login' }, { name: 'absent' }] });
      await cluster.kubectlMust(1, ['patch', '-n', 'shop', 'serviceaccount', 'default', '-p', patch]);
      await builds(`FROM ${registry.address}/team/base:1\nRUN true`);
    } finally {
      registry.close();
    }
  });
});
