/** Rebalancing on real hosts, with the default settings and so in real time. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { describeGets, HttpLoad, type GetNote } from '../e2e/harness/http-load.js';
import { note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';

const APP = 'app%3Dweb';
const SPREAD_MS = 10 * 60_000;
/** Three of the rebalancer's searches. */
const STAY_MS = 90_000;

describe('six replicas after a machine has died and returned', function () {
  this.timeout(SPREAD_MS + STAY_MS + 300_000);
  const cluster = useCluster(3);

  const skein = (host: number, ...words: string[]) => {
    const { program, args, env } = cluster.agent(host).skein(...words, '--kubeconfig', cluster.agent(host).kubeconfig);
    return must(program, args, { env });
  };
  const pods = async () => (await cluster.api(1)).list(`/api/v1/namespaces/default/pods?labelSelector=${APP}`);
  const uids = async () => (await pods()).map(({ metadata }) => metadata.uid as string).toSorted();
  const spread = async () => {
    const all = await pods();
    return ['h1', 'h2', 'h3'].map((node) => all.filter(({ spec }) => spec.nodeName === node).length).join();
  };

  it('are 2, 2, 2 within ten minutes and stay so, and no request fails', async () => {
    await (await cluster.api(1)).applyYaml((await cluster.example('web.yaml')).replace('replicas: 3', 'replicas: 6'));
    await cluster.rolledOut(1, 'default', 'web', 120_000);
    await cluster.lab.run('kill', 3);
    await cluster.agent(3).kill();
    await eventually('the replicas are replaced', 120_000, async () => {
      return (await cluster.readyPods(1, 'default', APP, ['h1', 'h2'])).length === 6 && (await pods()).length === 6;
    });
    assert.match(await skein(1, 'rebalance'), /^rebalancing is on, and paused because the peer h3 is down or cut off/);

    const returnedMs = performance.now();
    await cluster.lab.run('start', 3);
    await cluster.agent(3).start();
    await cluster.allReady();
    assert.match(await skein(3, 'rebalance', 'status'), /^rebalancing is on\n[^]*\ndefault +web +h\d=\d,h\d=\d /);
    const loads = [1, 2].map(
      (host) => new HttpLoad(cluster.lab, host, `http://${cluster.lab.address(host)}:30080/`, { perSecond: 10 }),
    );
    let fewestReady = 6;
    let answers: (readonly GetNote[])[];
    try {
      const isEven = async () => {
        fewestReady = Math.min(fewestReady, (await cluster.readyPods(1, 'default', APP)).length);
        return (await spread()) === '2,2,2';
      };
      await eventually('the replicas are spread', SPREAD_MS - (performance.now() - returnedMs), isEven, {
        pollMs: 500,
      });
      note(`2, 2, 2 after ${Math.round((performance.now() - returnedMs) / 1000)} s`);
      const settled = await uids();
      // Nothing is to happen, so there is no condition to wait for.
      await sleep(STAY_MS);
      assert.deepEqual(await uids(), settled);
    } finally {
      answers = await Promise.all(loads.map((load) => load.stop()));
    }
    for (const notes of answers) {
      note(describeGets(notes).trim());
      assert(notes.length >= 1_000 && notes.every(({ status }) => status === 200), describeGets(notes));
      assert.equal(new Set(notes.map(({ body }) => body)).size, 8, 'six old and two new pods answered');
    }
    assert.equal(fewestReady, 6);
    const events = await (await cluster.api(2)).list('/api/v1/namespaces/default/events');
    const reasons = events.map(({ reason }) => reason as string).filter((reason) => reason.startsWith('Rebalanc'));
    assert.deepEqual(reasons.toSorted(), ['Rebalanced', 'Rebalanced', 'Rebalancing', 'Rebalancing']);
    assert.match(await skein(2, 'rebalance'), /every Deployment is spread evenly/);
    assert.equal(await skein(2, 'rebalance', 'off'), 'rebalancing is off\n');
    assert.match(await skein(2, 'rebalance'), /^rebalancing is off/);
  });
});
