/** Two agents and a witness, as processes. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { releaseOf } from '../../src/api/features/version.js';
import { packageVersion } from '../../src/platform/host/package-version.js';
import type { Json } from './harness/api.js';
import { MAIN } from './harness/program.js';
import { localAgents, type LocalAgent } from './harness/local-agent.js';
import { eventually } from '../support/eventually.js';

const LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases';

describe('a witness', function () {
  this.timeout(180_000);
  let folder: string;
  let agents: LocalAgent[];

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-witness-'));
    agents = await localAgents(3, folder);
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('is the majority beside the last of two machines, and no node', async () => {
    const [first, second, witness] = agents as [LocalAgent, LocalAgent, LocalAgent];
    await first.start(MAIN);
    await first.ready(1);
    const token = await first.skein(MAIN, 'token', 'create');
    const tokenFile = join(folder, 'token');
    await writeFile(tokenFile, await first.skein(MAIN, 'token', 'create', '--witness'));
    const asWitness = ['--join', `@${tokenFile}`, '--witness'];
    await Promise.all([second.start(MAIN, '--join', token), witness.start(MAIN, ...asWitness)]);
    await eventually('all are registered', 90_000, async () => (await second.status()).registered.length === 3);
    await eventually('the token is deleted', 30_000, () => Promise.resolve(!existsSync(tokenFile)));
    await witness.stop();
    await eventually('the witness is gone', 30_000, async () => (await second.status()).view?.voters.length === 2);
    await witness.start(MAIN, ...asWitness);
    await second.ready(3);
    const upgrade = `/skein/v1/via/${witness.name}/skein/v1/upgrade`;
    assert.equal((await (await second.open()).get(upgrade)).onTrial, false);
    await eventually('all releases are known', 30_000, async () => {
      const releases = (await second.status()).peers.map(({ version }: Json) => releaseOf(version));
      assert.deepEqual(releases, Array(3).fill(packageVersion()));
      return true;
    });
    // The witness's own answer, although it has not read all of a large archive.
    await assert.rejects(
      (await second.open()).call('POST', `${upgrade}?sha256=x`, 'x'.repeat(2 ** 20)),
      /must be the SHA-256/,
    );
    await first.kill();
    const api = await second.open();
    const write = () => api.call('POST', LEASES, { metadata: { generateName: 'lease-' } });
    await eventually('a Lease is written', 30_000, write);
    await assert.rejects(api.get(`/api/v1/nodes/${witness.name}`), /not found/);
    await witness.kill();
    await eventually('the majority is gone', 30_000, async () => !(await second.status()).majority.held);
    await assert.rejects(write(), /not a majority/);
  });
});
