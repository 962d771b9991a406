/** `skein peer remove` for workers on real hosts. The command is killed at each new line that it prints, and repeated. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { COPIES_LABEL } from '../../src/api/workers/nodes.js';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import { defaultsExist, type Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 180_000;
const until = waiter(PATIENCE_MS, { pollMs: 500 });

describe('skein peer remove of a worker', function () {
  this.timeout(3 * PATIENCE_MS);
  const cluster = useCluster(3, { agents: false });
  eachGoesOn();
  const ending = new AbortController();
  const database = new Database(cluster, rowsFile);
  let running: Promise<void> = Promise.resolve();

  const kubectl = (line: string) => cluster.kubectlMust(1, line.split(' '));
  const list = async (path: string) => (await cluster.api(1)).list(path);
  const containersOn = async (host: number) => (await cluster.lab.docker(host, 'ps', '-q')).trim();
  const copies = async () =>
    (await list('/api/v1/persistentvolumes'))[0].metadata.annotations['volumes.skein.dev/copies'];
  const copyFollows = () =>
    until('a copy follows', async () =>
      (await list('/api/v1/persistentvolumeclaims'))[0].status.conditions.some(
        ({ reason }: Json) => reason === 'CopyFollows',
      ),
    );
  const runsOn = (node: string) =>
    until(`the database runs on ${node}`, async () => {
      const { spec, status } = await (await cluster.api(1)).get('/api/v1/namespaces/default/pods/database-0');
      return spec.nodeName === node && status.phase === 'Running';
    });

  async function join(host: number): Promise<void> {
    await cluster.agent(host).start('--join', await cluster.agent(1).createToken('--worker'));
    await until('the worker', async () => cluster.nodeIsReady(await cluster.api(1), `h${host}`));
    await kubectl(`label node h${host} ${COPIES_LABEL}=true`);
  }

  async function remove(node: string): Promise<void> {
    const seen = new Set<string>();
    let interruptions = 0;
    for (; ; interruptions++) {
      const { program, args, env } = cluster
        .agent(1)
        .skein('peer', 'remove', node, '--data-dir', cluster.lab.dataDir(1));
      const child = spawn(program, args, { env: { ...process.env, ...env } });
      let output = '';
      for (const input of [child.stdout, child.stderr])
        createInterface({ input }).on('line', (line) => {
          const words = line.replaceAll(/\d+/g, '');
          if (!seen.has(words)) child.kill('SIGKILL');
          seen.add(words);
          output += `      ${line}\n`;
        });
      const [code] = await once(child, 'close');
      console.log(`${output}      (${code ?? 'killed'})`);
      assert.doesNotMatch(output, /still waits|does not wait/);
      if (code === null) continue;
      assert.ok(code === 0 || /is registered/.test(output), output);
      break;
    }
    assert.ok(interruptions >= 2, `${interruptions} interruptions`);
    const names = [
      ...(await list('/api/v1/nodes')).map(({ metadata }) => metadata.name),
      ...(await list('/api/v1/pods')).map(({ spec }) => spec.nodeName),
      ...(await (await cluster.api(1)).get('/skein/v1/status')).workers.map(({ name }: Json) => name),
    ];
    assert.ok(!names.includes(node), names.join());
  }

  async function hasLeft(host: number): Promise<void> {
    await until('its agent ends', () => !cluster.agent(host).running);
    assert.match(await cluster.agent(host).logTail(5), /this worker was removed/);
    assert.equal(await containersOn(host), '');
  }
  const hasOnlyProblems = (...rules: string[]) =>
    until('the problems end', async () => {
      assert.deepEqual(
        (await list('/skein/v1/problems')).filter(({ rule }) => !rules.includes(rule)),
        [],
      );
      return true;
    });

  before(async () => {
    await cluster.agent(1).start();
    await cluster.ready(1, PATIENCE_MS);
    await defaultsExist(await cluster.api(1), PATIENCE_MS);
    await join(2);
    await kubectl('cordon h1');
    await kubectl('create deployment web --image busybox:skein -- sleep 9999');
    await database.open(PATIENCE_MS);
    running = database.run(ending.signal);
    await kubectl('uncordon h1');
    await copyFollows();
    await join(3);
  });
  after(async () => {
    ending.abort();
    await running;
  });

  it('drains a running one without losing a write, and gives its volume a new copy', async () => {
    await runsOn('h2');
    await remove('h2');
    assert.equal(await copies(), 'h1,h3');
    await hasLeft(2);
    await database.settled(PATIENCE_MS);
    await database.judge(performance.now(), false, 0);
    assert.deepEqual(database.broken, []);
    await hasOnlyProblems();
  });

  it('removes a dead one as the status advises, and its database continues from the copy', async () => {
    ending.abort();
    await running;
    await copyFollows();
    await kubectl('cordon h1');
    await kubectl('delete pod database-0');
    await runsOn('h3');
    await kubectl('uncordon h1');
    await copyFollows();
    await cluster.agent(3).kill();
    await cluster.lab.cut(3);
    await until('the advice', async () =>
      (await list('/skein/v1/problems')).some(({ remedy }) => remedy.includes('`skein peer remove h3`')),
    );
    await remove('h3');
    await runsOn('h1');
    await hasOnlyProblems('VolumeFailedOver');
  });

  it('stops that worker and its containers when it comes back', async () => {
    assert.notEqual(await containersOn(3), '');
    await cluster.lab.heal(3);
    await cluster.agent(3).start();
    await hasLeft(3);
    await hasOnlyProblems('VolumeFailedOver');
  });
});
