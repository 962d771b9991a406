/** Updates without files. test/release/office.test.ts has those with a registry. */
import assert from 'node:assert/strict';
import { NODES, SECRETS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import { HttpClient } from '../../../src/client/http-client.js';
import { scheduledUpdate } from '../../../src/features/images/scheduled-update.js';
import type { Json } from '../compose/project.js';
import { useStage } from './compose-stage.js';

describe('a scheduled update', function () {
  this.timeout(30_000);
  const { stage, names, must, settle, write, gateUrl } = useStage();

  it("deploys no other version than the last deployer's, whose rights it has", async () => {
    const { cluster, namespace } = stage;
    await cluster.client.create(NODES, { metadata: { name: 'h1' } });
    const clock = Object.assign(Object.create(systemClock), { sleep: settle });
    const update = () =>
      scheduledUpdate(
        { client: cluster.client, clock, random: systemRandom } as Json,
        () => Promise.resolve(new HttpClient({ clock: systemClock }, { server: gateUrl() })),
        [{ namespace, project: 'shop', service: 'web', name: 'web', latest: 'sha256:b2' } as Json],
      );
    let digit = '1';
    stage.read = (image) => ({
      id: `docker.io/library/web@${image.split('@')[1] ?? `sha256:${digit.repeat(64)}`}`,
      settings: {},
    });
    const web = { image: 'web:1', restart: 'always' };
    write({ web });
    await must('up');
    const first = await names(SECRETS);
    digit = '2';
    await update();
    assert.match(await must('history'), /^2 /m);
    for (const name of await names(SECRETS))
      if (name.startsWith('shop.version.') && !first.includes(name))
        await cluster.client.delete(SECRETS, namespace, name);
    await assert.rejects(update(), /the recorded version is not the one that was deployed/);
  });
});
