/** The steps of docs/operate/remove-a-machine.md on real hosts, while a database writes to a replicated volume. */
import assert from 'node:assert/strict';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const NAMESPACE = '/api/v1/namespaces/default';

describe('skein peer remove', function () {
  this.timeout(300_000);
  const cluster = useCluster(3);
  const ending = new AbortController();
  const database = new Database(cluster, rowsFile);
  let running: Promise<void> = Promise.resolve();
  let dead = 0;

  function skein(...args: string[]) {
    const command = commandLine(MAIN, ...args, '--data-dir', cluster.agent(1).dataDir);
    return cluster.lab.exec(1, command, { timeoutMs: 240_000 });
  }
  const list = async (path: string) => (await cluster.api(1)).list(path);
  const writer = async () =>
    Number((await (await cluster.api(1)).get(`${NAMESPACE}/pods/database-0`)).spec.nodeName.slice(1));

  async function remove(host: number, ...flags: string[]): Promise<void> {
    const { code, stderr } = await skein('peer', 'remove', ...flags, `h${host}`);
    assert.equal(code, 0, stderr);
    assert.doesNotMatch(stderr, /still waits/);
    const names = [
      ...(await list('/api/v1/nodes')).map(({ metadata }) => metadata.name),
      ...(await list('/api/v1/pods')).map(({ spec }) => spec.nodeName),
    ];
    assert.ok(!names.includes(`h${host}`), names.join());
  }

  before(async () => {
    await cluster.kubectlMust(1, ['cordon', 'h1']);
    await cluster.kubectlMust(1, 'create deployment web --image busybox:skein --replicas 2 -- sleep 9999'.split(' '));
    await database.open(120_000);
    running = database.run(ending.signal);
    await eventually('a copy follows', 90_000, async () => {
      const [{ status }] = await list(`${NAMESPACE}/persistentvolumeclaims`);
      return status.conditions?.some(({ reason }: Json) => reason === 'CopyFollows') || undefined;
    });
    await cluster.kubectlMust(1, ['uncordon', 'h1']);
  });
  after(async () => {
    ending.abort();
    await running;
  });

  it('drains a running machine, and ends when its volume has a new copy', async () => {
    const host = await writer();
    await remove(host);
    dead = 5 - host;
    const [volume] = await list('/api/v1/persistentvolumes');
    assert.equal(volume.metadata.annotations['volumes.skein.dev/copies'], `h1,h${dead}`);
    await database.settled(90_000);
    await database.judge(performance.now(), false, 0);
    assert.deepEqual(database.broken, []);
  });

  it('removes a dead machine, whose pods then start elsewhere', async () => {
    ending.abort();
    await running;
    await cluster.agent(dead).kill();
    await cluster.lab.cut(dead);
    await eventually('the advice', 90_000, async () =>
      (await skein('status')).stdout.includes(`skein peer remove --force h${dead}`),
    );
    await remove(dead, '--force');
    await eventually('the database to run', 120_000, async () => {
      const pods = await list(`${NAMESPACE}/pods`);
      return pods.every(({ spec, status }) => spec.nodeName === 'h1' && status.phase === 'Running');
    });
    assert.equal(await writer(), 1);
  });

  it('stops that machine and its containers when it comes back', async () => {
    const containers = async () => (await cluster.lab.exec(dead, ['docker', 'ps', '-q'])).stdout.trim();
    assert.notEqual(await containers(), '');
    await cluster.lab.heal(dead);
    await cluster.agent(dead).start();
    await eventually('its agent to end', 120_000, () => Promise.resolve(!cluster.agent(dead).running));
    assert.match(await cluster.agent(dead).logTail(5), /this machine was removed from the cluster/);
    assert.equal(await containers(), '');
  });
});
