/** Machines leave a cluster of real hosts, one by one, while a database writes to a replicated volume. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const NAMESPACE = '/api/v1/namespaces/default';

describe('a machine that leaves', function () {
  this.timeout(300_000);
  const cluster = useCluster(3);
  const ending = new AbortController();
  const database = new Database(cluster, rowsFile);
  let running: Promise<void> = Promise.resolve();

  const skein = (host: number, ...args: string[]) =>
    cluster.lab.exec(host, commandLine(MAIN, ...args, '--data-dir', cluster.agent(host).dataDir), {
      timeoutMs: 240_000,
    });
  const reset = (host: number, ...args: string[]) =>
    skein(host, 'reset', '--yes', '--docker-host', cluster.lab.dockerHost(host), ...args);
  const get = async (path: string) => (await cluster.api(1)).get(path);
  const writer = async () => Number((await get(`${NAMESPACE}/pods/database-0`)).spec.nodeName.slice(1));

  async function assertNoRowIsLost(): Promise<void> {
    await database.settled(90_000);
    await database.judge(performance.now(), false, 0);
    assert.deepEqual(database.broken, []);
  }

  before(async () => {
    // The first host stays to the end.
    await cluster.kubectlMust(1, ['cordon', 'h1']);
    await database.open(120_000);
    running = database.run(ending.signal);
    await eventually('a copy follows', 90_000, async () => {
      const { status } = await get(`${NAMESPACE}/persistentvolumeclaims/data-database-0`);
      return status.conditions?.some(({ reason }: Json) => reason === 'CopyFollows') || undefined;
    });
    await cluster.kubectlMust(1, ['uncordon', 'h1']);
  });
  after(async () => {
    ending.abort();
    await running;
  });

  it('is neither reset nor removed while it has the only copy of a volume', async () => {
    const host = await writer();
    const api = await cluster.api(1);
    await api.call('POST', `${NAMESPACE}/persistentvolumeclaims`, {
      metadata: { name: 'local', annotations: { 'volume.kubernetes.io/selected-node': `h${host}` } },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Mi' } } },
    });
    await eventually('the claim is bound', 60_000, async () => {
      return (await get(`${NAMESPACE}/persistentvolumeclaims/local`)).status.phase === 'Bound' || undefined;
    });
    for (const { code, stderr } of [await reset(host), await skein(1, 'peer', 'remove', `h${host}`)]) {
      assert.equal(code, 1, stderr);
      assert.match(
        stderr,
        /would be lost:\n {2}volume \S+ \(claim default\/local\): it is not replicated\n.*--allow-data-loss/,
      );
    }
    assert.equal((await get(`/api/v1/nodes/h${host}`)).spec.unschedulable, undefined);
    assert.equal(await writer(), host);
  });

  it('hands over every row before it is reset', async () => {
    const host = await writer();
    const { code, stderr } = await reset(host, '--allow-data-loss');
    assert.equal(code, 0, stderr);
    assert.match(stderr, /move to other nodes first:\n.*claim default\/data-database-0/);
    // No systemd stops the agent of a lab.
    await cluster.agent(host).kill();
    await assertNoRowIsLost();
  });

  it('hands over every row before it is removed', async () => {
    const last = cluster.agents.find(({ host, running: isUp }) => host !== 1 && isUp);
    assert.ok(last);
    const { code, stderr } = await skein(1, 'peer', 'remove', last.name);
    assert.equal(code, 0, stderr);
    await cluster.agent(last.host).kill();
    await assertNoRowIsLost();
    assert.equal(await writer(), 1);
  });

  it('is not reset as the last one, with or without its agent', async () => {
    ending.abort();
    await running;
    assert.match((await reset(1)).stderr, /data-database-0\): it has no current copy, and no other node can take one/);
    await cluster.killAgents();
    const { code, stderr } = await reset(1);
    assert.equal(code, 1, stderr);
    assert.match(stderr, /volume pvc-\S+: it is unknown whether another node has it/);
    assert.ok(existsSync(cluster.agent(1).dataDir));
  });
});
