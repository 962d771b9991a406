/** Two peers and a worker as processes, with make-believe containers. What needs real hosts is in test/e2e/workers.test.ts. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ApiError } from '../../../src/api/errors.js';
import { systemClock } from '../../../src/base/clock.js';
import { HttpConnection } from '../../../src/client/http-connection.js';
import { loadWorkerIdentity, type WorkerIdentity } from '../../../src/features/workers/machine/identity.js';
import type { Api, Json } from '../../e2e/harness/api.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { dump } from '../../e2e/harness/report.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { waiter } from '../../support/eventually.js';

const PATIENCE_MS = 120_000;
const DEFAULT = '/api/v1/namespaces/default';

describe('a cluster with a worker', function () {
  this.timeout(3 * PATIENCE_MS);
  let folder: string;
  let agents: LocalAgent[] = [];
  let [one, two, worker] = agents as [LocalAgent, LocalAgent, LocalAgent];
  let api: Api;
  let token: string;
  const until = waiter(PATIENCE_MS, { mostPollMs: 500 });
  const identityOf = async ({ dataDir }: LocalAgent) => (await loadWorkerIdentity(dataDir)) ?? assert.fail('no worker');
  const isReady = async ({ name }: LocalAgent) =>
    (await api.get('/skein/v1/status')).workers.some((found: Json) => found.name === name && found.ready);
  const ended = (agent: LocalAgent) => until(`${agent.name} ends`, () => Promise.resolve(!agent.running));

  async function runPod(name: string, through = api): Promise<void> {
    const containers = [{ name: 'c', image: 'app', command: ['sh', '-c', 'echo hello; sleep 3600'] }];
    const volumes = [{ name: 'secret', secret: { secretName: 'mine' } }];
    const pod = { metadata: { name }, spec: { nodeName: worker.name, containers, volumes } };
    // An attempt whose answer was lost may have created it.
    await until('the pod is created', async () =>
      [201, 409].includes((await through.send('POST', `${DEFAULT}/pods`, pod)).status),
    );
    await until(`${name} runs`, async () => (await through.get(`${DEFAULT}/pods/${name}`)).status.phase === 'Running');
  }

  /** The status of a GET with a worker's client certificate. */
  async function statusAs({ ca, keyPem, certificates }: WorkerIdentity, port: number, path: string): Promise<number> {
    const options = { server: `https://${ADDRESS}:${port}`, ca, key: keyPem, cert: certificates.client };
    const connection = new HttpConnection({ clock: systemClock }, options);
    try {
      return (await connection.request({ path })).status;
    } catch (error) {
      return error instanceof ApiError ? error.code : assert.fail(error as Error);
    } finally {
      connection.close();
    }
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-workers-'));
    agents = await localAgents(3, folder, 'machine');
    [one, two, worker] = agents as [LocalAgent, LocalAgent, LocalAgent];
    // This makes the writes of their disk probes fail.
    for (const { dataDir } of [two, worker]) await mkdir(join(dataDir, 'disk-probe'), { recursive: true, mode: 0o700 });
    await startTogether(MAIN, [one, two]);
    api = await one.open();
  });
  eachGoesOn();
  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('admits it without a vote, and runs a pod on it', async () => {
    token = await one.skein(MAIN, 'token', 'create', '--worker');
    await worker.start(MAIN, '--join', token);
    await until('the worker is ready', () => isReady(worker));
    for (const name of ['mine', 'theirs']) {
      await api.call('POST', `${DEFAULT}/secrets`, { metadata: { name }, stringData: { key: `value-${name}` } });
    }
    await runPod('first');
    await until(
      'its log is served',
      async () => (await api.send('GET', `${DEFAULT}/pods/first/log`)).text === 'hello\n',
    );
    assert.equal((await one.status()).registered.length, 2);
    assert.match(await one.skein(MAIN, 'status'), /^WORKER +READY.*\nmachine-3 +yes /m);
  });

  it('shows its release in the status, and its faults beside those of a peer', async () => {
    const fault = /^Critical: Node machine-[23] has a disk that hangs or fails\n +Cause: EISDIR.*\n +Fix: /gm;
    await until('both are listed', async () => (await one.skein(MAIN, 'status')).match(fault)?.length === 2);
    assert.match(await one.skein(MAIN, 'status'), /^machine-3 +yes +\S+ +\d+\.\d+\.\d+$/m);
    for (const { dataDir } of [two, worker]) await rm(join(dataDir, 'disk-probe'), { recursive: true });
  });

  it('shows the renewals of its Lease at every peer without writing them, unless they are watched', async () => {
    const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
    const apis = [api, await two.open()];
    const read = () => Promise.all(apis.map((peer) => peer.get(`${leases}/${worker.name}`)));
    let before = await until('it has a Lease', read);
    await until('a renewal is not written', async () => {
      const now = await read();
      if (now.some(({ metadata }, at) => metadata.resourceVersion !== before[at].metadata.resourceVersion))
        before = now;
      return now.every(({ spec }, at) => Date.parse(spec.renewTime) > Date.parse(before[at].spec.renewTime) + 5_000);
    });
    const { resourceVersion } = (await api.get(leases)).metadata;
    const watch = `${leases}?watch=1&resourceVersion=${resourceVersion}&timeoutSeconds=2`;
    await until('a watch reports a renewal', async () => (await api.send('GET', watch)).text.includes('MODIFIED'));
  });

  it('gives it no key and no other Secret, on any port', async () => {
    const own = join(worker.dataDir, 'worker/own.jsonl');
    await until('its objects are saved', async () => (await readFile(own, 'utf8')).includes(btoa('value-mine')));
    assert.ok(!(await readFile(own, 'utf8')).includes(btoa('value-theirs')));
    assert.deepEqual(
      (await readdir(worker.dataDir)).filter((name) => /^(pki|store|admin)/.test(name)),
      [],
    );
    const identity = await identityOf(worker);
    const [apiPort, , kubeletPort] = one.ports;
    assert.equal(await statusAs(identity, apiPort, `${DEFAULT}/secrets/mine`), 200);
    for (const path of [`${DEFAULT}/secrets/theirs`, '/api/v1/pods', '/skein/v1/status', '/skein/v1/tokens']) {
      assert.equal(await statusAs(identity, apiPort, path), 403, path);
    }
    for (const path of ['/pods', '/logs/', '/skein/v1/volumes/any', '/skein/images?ref=other']) {
      assert.equal(await statusAs(identity, kubeletPort, path), 403, path);
    }
  });

  it('does not let it be upgraded through the node proxy', async () => {
    assert.equal((await api.send('GET', `/api/v1/nodes/${worker.name}/proxy/skein/v1/upgrade`)).status, 403);
    assert.equal((await api.get(`/skein/v1/via/${worker.name}/skein/v1/upgrade`)).onTrial, false);
  });

  it('is served at its API port, also after the peer that it used is gone', async () => {
    const port = Number([...(await worker.log).matchAll(/connected to a peer.*:(\d+)/g)].at(-1)?.[1]);
    const used = port === one.ports[0] ? one : two;
    await used.kill();
    await runPod('second', await worker.open(one.kubeconfig));
    await used.start(MAIN);
    await Promise.all([one.ready(2), two.ready(2)]);
    api = await one.open();
  });

  it('promotes it to a peer, and demotes it again', async () => {
    const before = await identityOf(worker);
    for (const verb of ['promote', 'demote']) {
      const restart = async () => {
        await ended(worker);
        await worker.start(MAIN);
      };
      const [said] = await Promise.all([one.skein(MAIN, 'peer', verb, worker.name), restart()]);
      assert.match(said, verb === 'promote' ? /is a peer now/ : /is a worker now/);
      const hasKeys = (await readdir(worker.dataDir)).some((name) => /^(pki|store|admin)/.test(name));
      assert.equal(hasKeys, verb === 'promote');
      await one.ready(verb === 'promote' ? 3 : 2);
      await runPod(`after-${verb}`);
    }
    assert.equal(await statusAs(before, one.ports[0], `${DEFAULT}/secrets/mine`), 403);
  });

  it('removes it, after which it ends and its certificate opens nothing, also when it has joined again', async () => {
    const before = await identityOf(worker);
    assert.equal(await one.skein(MAIN, 'peer', 'remove', worker.name), `worker "${worker.name}" removed`);
    await ended(worker);
    assert.match(await worker.lastLines(1), /this worker was removed/);
    await worker.start(MAIN, '--join', token);
    await until('the worker is back', () => isReady(worker));
    assert.equal(await statusAs(before, one.ports[0], '/api/v1/services'), 403);
    assert.equal(await statusAs(await identityOf(worker), one.ports[0], '/api/v1/services'), 200);
  });
});
