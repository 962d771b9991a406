/** Real agents whose store is far above its quota, because a small peer has joined. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Api, Json } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { eventually, waiter } from '../../support/eventually.js';

const WAIT_MS = 60_000;
const FILLED = '/api/v1/namespaces/filled/configmaps';
const PODS = '/api/v1/namespaces/default/pods';
const DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments';
const leases = (namespace: string) => `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases`;
const text = 'x'.repeat(200_000);

describe('the store quota', function () {
  this.timeout(180_000);
  let folder: string;
  let large: LocalAgent;
  let small: LocalAgent;
  let api: Api;
  const problem = (name: string): Promise<Json> =>
    waiter(WAIT_MS)(name, async () => (await api.list('/skein/v1/problems')).find(({ rule }) => rule === name));
  const running = (count: number, but = '') =>
    eventually(`${count} pods`, WAIT_MS, async () => {
      const pods = await api.list(PODS);
      return (
        pods.filter(({ metadata, status }) => status.phase === 'Running' && metadata.name !== but).length === count
      );
    });

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-quota-'));
    [large, small] = (await localAgents(2, folder)) as [LocalAgent, LocalAgent];
    await startTogether(MAIN, [large], ['--store-quota-megabytes', '9']);
    api = await large.open();
    const metadata = { labels: { app: 'web' } };
    const template = { metadata, spec: { containers: [{ name: 'web', image: 'web' }] } };
    const spec = { selector: { matchLabels: metadata.labels }, template };
    await api.call('POST', DEPLOYMENTS, { metadata: { name: 'web' }, spec });
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'filled' } });
    for (let i = 0; i < 40; i++) await api.call('POST', FILLED, { metadata: { name: `c${i}` }, data: { text } });
  });

  after(async () => {
    await Promise.all([large.kill(), small.kill()]);
    await rm(folder, { recursive: true, force: true });
  });

  it('is a problem at 80 %, which names the largest namespaces and kinds', async () => {
    assert.match((await problem('StoreQuotaLow')).cause, /namespaces: filled \(7.7 MiB\).*kinds: configmaps/);
    assert.match((await api.send('GET', '/metrics')).text, /skein_memory_used_bytes\{part="objects"\} 8\d{6}\n/);
  });

  it('is that of the smallest peer, which still joins and serves', async () => {
    const flags = ['--store-quota-megabytes', '2', '--max-pods', '7'];
    await small.start(MAIN, ...flags, '--join', await large.skein(MAIN, 'token', 'create'));
    await small.ready(2);
    assert.match((await problem('StoreQuotaExceeded')).cause, /quota of 2.0 MiB, set by peer-2/);
    api = await small.open();
    await eventually('its Node', WAIT_MS, async () => {
      const { allocatable, capacity } = (await api.get('/api/v1/nodes/peer-2')).status;
      return allocatable.pods === '7' && allocatable.memory !== capacity.memory;
    });
  });

  it('refuses new and growing objects', async () => {
    const refusal = /403 .*store quota of 2.0 MiB is used up/;
    await assert.rejects(api.call('POST', FILLED, { metadata: { name: 'new' } }), refusal);
    await assert.rejects(api.patch(`${FILLED}/c0`, { data: { more: text } }), refusal);
  });

  it('gives one namespace only a part of the reserve, and renews its Leases beyond that', async () => {
    await api.call('POST', leases('filled'), { metadata: { name: 'lock' } });
    await api.call('POST', leases('filled'), { metadata: { name: 'large', annotations: { text } } });
    await assert.rejects(api.call('POST', leases('filled'), { metadata: { name: 'more' } }), /store quota/);
    await api.patch(`${leases('filled')}/lock`, { spec: { holderIdentity: 'me' } });
    await api.call('POST', leases('default'), { metadata: { name: 'lock' } });
  });

  it('takes the objects of other namespaces', async () => {
    await api.call('POST', '/api/v1/namespaces/default/secrets', { metadata: { name: 'new' }, stringData: { a: 'b' } });
  });

  it('lets pods be replaced and scaled, and machines be invited', async () => {
    await running(1);
    const [{ metadata }] = await api.list(PODS);
    await api.call('DELETE', `${PODS}/${metadata.name}`);
    await api.patch(`${DEPLOYMENTS}/web`, { spec: { replicas: 2 } });
    await running(2, metadata.name);
    assert.match(await large.skein(MAIN, 'token', 'create'), /^skein1/);
  });

  it('takes objects again after a collection is deleted', async () => {
    const { body, text: answer } = await api.send('DELETE', FILLED, undefined, { timeoutMs: 2 * WAIT_MS });
    assert.ok(body.items?.length >= 40, answer.slice(0, 300));
    await api.call('POST', FILLED, { metadata: { name: 'new' } });
  });
});
