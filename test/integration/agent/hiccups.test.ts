/** Three real agents that lose their majority: for a moment by SIGSTOP, and then for good. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Api } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { note } from '../../e2e/harness/report.js';
import { waiter } from '../../support/eventually.js';

/** `SKEIN_PAUSES=n` pauses n times in each test. */
const PAUSES = Number(process.env['SKEIN_PAUSES'] ?? 2);
/** Long enough for the other peers to declare the paused ones dead. */
const PAUSE_MS = 2_000;
const CONFIGMAPS = '/api/v1/namespaces/default/configmaps';
const until = waiter(60_000);

/** Increments a ConfigMap by `resourceVersion`, and checks each answer against those given before. */
class Counter {
  readonly acknowledged: number[] = [];
  readonly problems: string[] = [];
  isRunning = true;

  constructor(readonly path: string) {}

  async runThrough(api: Api): Promise<void> {
    while (this.isRunning) {
      await this.increment(api).catch((error: unknown) => this.problems.push(String(error)));
      await sleep(10);
    }
  }

  private async increment(api: Api): Promise<void> {
    const known = Math.max(0, ...this.acknowledged);
    const object = await api.get(this.path);
    const n = Number(object.data.n);
    assert.ok(n >= known, `read ${n} after ${known} was acknowledged`);
    const { status, text } = await api.send('PUT', this.path, { ...object, data: { n: String(n + 1) } });
    if (status === 200) this.acknowledged.push(n + 1);
    else assert.equal(status, 409, text);
  }
}

describe('three agents', function () {
  this.timeout(300_000);
  let home = '';
  let agents: LocalAgent[] = [];
  let api: Api;

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-hiccups-'));
    agents = await localAgents(3, home);
    await startTogether(MAIN, agents);
    api = await (agents[0] as LocalAgent).open();
    await until(async () => (await api.get('/skein/v1/status')).registered.length === 3);
  });

  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(home, { recursive: true, force: true });
  });

  async function sequencerFirst(): Promise<LocalAgent[]> {
    const modes = await Promise.all(agents.map(async (agent) => (await agent.status()).mode));
    const at = modes.indexOf('leading');
    return [...agents.slice(at), ...agents.slice(0, at)];
  }

  for (const count of [1, 2]) {
    it(`acknowledge each increment once while ${count} of them are paused`, async () => {
      const name = `counter-${count}`;
      await api.call('POST', CONFIGMAPS, { metadata: { name }, data: { n: '0' } });
      const counter = new Counter(`${CONFIGMAPS}/${name}`);
      const clients = [...agents, ...agents].map(async (agent) => counter.runThrough(await agent.open()));
      const progress = () => {
        const goal = counter.acknowledged.length + 10;
        return until('more increments', () => counter.acknowledged.length >= goal);
      };
      try {
        await progress();
        for (let round = 0; round < PAUSES; round++) {
          const paused = (await sequencerFirst()).slice(round % 2).slice(0, count);
          for (const { pid } of paused) process.kill(pid, 'SIGSTOP');
          await sleep(PAUSE_MS);
          for (const { pid } of paused) process.kill(pid, 'SIGCONT');
          await Promise.all(agents.map((agent) => agent.ready(3)));
          await progress();
        }
      } finally {
        counter.isRunning = false;
        await Promise.all(clients);
      }
      const { acknowledged, problems } = counter;
      note(`${acknowledged.length} increments`);
      assert.deepEqual(
        acknowledged.filter((n, i) => acknowledged.indexOf(n) !== i),
        [],
        'acknowledged twice',
      );
      assert.deepEqual(problems, []);
      assert.equal(Number((await api.get(counter.path)).data.n), acknowledged.length);
      assert.deepEqual(await api.list('/skein/v1/conflicts'), []);
    });
  }

  it('refuse a program the consistent read of a lock or a marked object once the majority is gone', async () => {
    const leases = '/apis/coordination.k8s.io/v1/namespaces/default/leases';
    const annotations = { 'skein.dev/partition': 'majority' };
    const program = 'system:serviceaccount:default:default';
    await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
      metadata: { name: 'readers' },
      roleRef: { kind: 'ClusterRole', name: 'cluster-admin' },
      subjects: [program, 'alice'].map((name) => ({ kind: 'User', name })),
    });
    await api.call('POST', leases, { metadata: { name: 'lock' }, spec: { holderIdentity: 'me' } });
    await api.call('POST', CONFIGMAPS, { metadata: { name: 'marked', annotations } });
    await api.call('POST', CONFIGMAPS, { metadata: { name: 'plain', labels: { plain: '' } } });
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'marked', annotations } });
    const reads = [
      [`${leases}/lock`, 200, 503],
      [`${leases}/absent`, 404, 503],
      [leases, 200, 503],
      [`${leases}?watch=1&timeoutSeconds=1`, 200, 503],
      [`${CONFIGMAPS}/marked`, 200, 503],
      ['/api/v1/configmaps', 200, 503],
      ['/api/v1/namespaces/marked/secrets', 200, 503],
      [`${leases}/lock?resourceVersion=0`, 200, 200],
      [`${CONFIGMAPS}/plain`, 200, 200],
      [`${CONFIGMAPS}?labelSelector=plain`, 200, 200],
      ['/apis/apps/v1/statefulsets', 200, 200],
      ['/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases', 200, 200],
    ] as const;
    const answersTo = (as: string) =>
      Promise.all(reads.map(async ([path]) => [path, (await api.send('GET', path, undefined, { as })).status]));
    const usual = reads.map(([path, status]) => [path, status]);
    assert.deepEqual(await answersTo(program), usual);
    await Promise.all(agents.slice(1).map((agent) => agent.kill()));
    await agents[0]?.ready(1);
    assert.deepEqual(
      await answersTo(program),
      reads.map(([path, , status]) => [path, status]),
    );
    assert.deepEqual(await answersTo('alice'), usual);
  });
});
