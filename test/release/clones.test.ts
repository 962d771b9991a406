/** Two peers with a database, a worker, and a spare host on which their clones boot. Run by `scripts/release-check volumes`. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import { unmountBelow } from '../../src/platform/host/mounts.js';
import { VOLUME_TAKEOVER_MS } from '../../src/volumes/replicated/lease-plan.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';

const WAIT_MS = 90_000;
const [WORKER, SPARE] = [3, 4];
const POD = '/api/v1/namespaces/default/pods/database-0';

describe('two peers with a replicated volume', function () {
  this.timeout(3 * WAIT_MS);
  const cluster = useCluster(4, { agents: false });
  const database = new Database(cluster, rowsFile);
  const ending = new AbortController();
  let running: Promise<void> = Promise.resolve();
  let writer = 0;
  let containers = '';

  const databaseContainers = () => cluster.lab.docker(writer, 'ps', '-q', '--filter', 'name=database-0');
  async function status(): Promise<string> {
    const agent = cluster.agent(writer);
    const { program, args, env } = agent.skein('status', '--kubeconfig', agent.kubeconfig);
    return must(program, args, { env });
  }

  async function bootCloneOf(host: number): Promise<void> {
    const [original, clone] = [cluster.agent(host), cluster.agent(SPARE)];
    await unmountBelow(clone.dataDir);
    await rm(clone.dataDir, { recursive: true, force: true });
    // Frozen, so that the copy is of one instant.
    process.kill(original.pid, 'SIGSTOP');
    await must('cp', ['-ax', '--sparse=always', original.dataDir, clone.dataDir]).finally(() =>
      process.kill(original.pid, 'SIGCONT'),
    );
    for (const start of ['first', 'second']) {
      await rm(clone.logFile, { force: true });
      await clone.start('--name', original.name);
      await eventually(`the clone exits after its ${start} start`, WAIT_MS, () => Promise.resolve(!clone.running));
      assert.match(await clone.logTail(), new RegExp(`another running machine is the node "${original.name}"`));
    }
    assert.deepEqual(await cluster.lab.podContainers(SPARE), []);
    assert.ok(original.running, 'the original has ended');
  }

  before(async () => {
    const first = cluster.agent(1);
    await first.start();
    await cluster.ready(1);
    await cluster.agent(2).start('--join', await first.createToken());
    await cluster.allReady();
    await database.open(WAIT_MS);
    running = database.run(ending.signal);
    await eventually('a copy follows', WAIT_MS, async () => (await database.behindMs()) < Infinity);
    writer = Number((await (await cluster.api(1)).get(POD)).spec.nodeName.slice(1));
    containers = await databaseContainers();
    assert.notEqual(containers, '');
  });
  after(async () => {
    ending.abort();
    await running;
  });

  it('refuse a clone of the writer, which goes on undisturbed', async () => {
    await bootCloneOf(writer);
    await database.settled(WAIT_MS);
    await database.judge(performance.now(), false, 0);
    assert.deepEqual([await databaseContainers(), database.broken], [containers, []]);
  });

  it('keep the database running while the other peer is dead, and say that it has no copy', async () => {
    const other = cluster.agent(3 - writer);
    assert.doesNotMatch(await status(), /WITHOUT A CURRENT COPY/);
    await other.kill();
    await cluster.lab.cut(other.host);
    await cluster.agent(writer).kill();
    await cluster.agent(writer).start();
    // Nothing must happen for longer than a writer may go on without renewals.
    await sleep(VOLUME_TAKEOVER_MS);
    await eventually('the status lists the volume', WAIT_MS, async () =>
      /default\/data-database-0/.test(await status()),
    );
    await database.settled(WAIT_MS);
    await cluster.lab.heal(other.host);
    await other.start();
    await cluster.allReady();
    await eventually('the copy is current again', WAIT_MS, async () => !/WITHOUT A CURRENT COPY/.test(await status()));
    await database.judge(performance.now(), false, 0);
    assert.deepEqual([await databaseContainers(), database.broken], [containers, []]);
  });

  it('refuse a clone of a worker', async () => {
    const worker = cluster.agent(WORKER);
    await worker.start('--join', await cluster.agent(1).createToken('--worker'));
    const api = await cluster.api(1);
    await eventually('the worker is ready', WAIT_MS, () => cluster.nodeIsReady(api, worker.name));
    await bootCloneOf(WORKER);
    await eventually("the Node has the original's address", WAIT_MS, async () =>
      JSON.stringify((await api.get(`/api/v1/nodes/${worker.name}`)).status.addresses).includes(`"${worker.address}"`),
    );
  });
});
