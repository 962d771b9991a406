/** Agents as processes, whose wall clocks alone are shifted. TLS goes by the machine's real time. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { certificatesIn } from '../../../src/platform/net/tls-renewals.js';
import type { Json } from '../../e2e/harness/api.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { localAgents, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { dump } from '../../e2e/harness/report.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { waiter } from '../../support/eventually.js';

const until = waiter(120_000, { pollMs: 250 });

describe('a cluster that was founded with a clock eleven years behind', function () {
  this.timeout(300_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let [one, two, worker] = agents as [LocalAgent, LocalAgent, LocalAgent];
  const setClock = (years: number) => writeFile(join(folder, 'clock'), String(years * 365 * 86_400_000));

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-ca-'));
    agents = await localAgents(3, folder, 'machine');
    [one, two, worker] = agents as [LocalAgent, LocalAgent, LocalAgent];
    one.launcher = [
      'env',
      `SKEIN_CHAOS_CLOCK=${folder}/clock`,
      `NODE_OPTIONS=--import ${ROOT}test/chaos/clock-shift.mjs`,
    ];
    await setClock(-11);
    await one.start(MAIN);
    await until('its certificate is refused', async () => {
      await assert.rejects(one.status(), /expired/);
      return true;
    });
  });
  eachGoesOn();
  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('takes commands once the clock is right, and after a restart', async () => {
    await setClock(0);
    await until('a command works', () => one.skein(MAIN, 'status'));
    await one.kill();
    await one.start(MAIN);
    await one.ready(1);
    const api = await one.open();
    await until('pods get the renewal', async () => {
      const { data } = await api.get('/api/v1/namespaces/kube-system/configmaps/kube-root-ca.crt');
      return certificatesIn(data['ca.crt']).length === 2;
    });
  });

  it('admits a peer and a worker', async () => {
    await two.start(MAIN, '--join', await one.skein(MAIN, 'token', 'create'));
    await worker.start(MAIN, '--join', await one.skein(MAIN, 'token', 'create', '--worker'));
    await two.ready(2);
    await until('the worker is ready', async () => (await two.status()).workers.some(({ ready }: Json) => ready));
    assert.doesNotMatch(await two.skein(MAIN, 'status'), /certificate/);
  });

  it('rotates its keys', async () => {
    await one.skein(MAIN, 'rotate', '--yes', '--grace', '0s');
    assert.match(await two.skein(MAIN, 'status'), /^machine-3 +yes /m);
  });
});
