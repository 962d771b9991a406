/** Real agents and the real command line, after a partition that outlasted the memory for tombstones. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { promisify } from 'node:util';
import { ApiError } from '../../../src/api/errors.js';
import type { ListedConflict } from '../../../src/api/skein/conflicts.js';
import { systemClock } from '../../../src/base/clock.js';
import { connect } from '../../../src/cli/connection.js';
import type { CliContext } from '../../../src/cli/context.js';
import { restoreObjects } from '../../../src/cli/set-aside.js';
import type { Json } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';
import { longPartitionEnv, overflowTombstones } from '../../support/long-partition.js';

const SHOP = '/api/v1/namespaces/shop';
const CONFIGMAPS = '/api/v1/namespaces/default/configmaps';
const until = waiter(120_000);

describe('objects that a merge sets aside', function () {
  this.timeout(600_000);
  let folder: string;
  let agents: [LocalAgent, LocalAgent, LocalAgent];
  const conflicts = (...words: string[]) => agents[0].skein(MAIN, 'conflicts', ...words);
  const problem = async () =>
    (await (await agents[0].open()).list('/skein/v1/problems')).find(({ rule }) => rule === 'ObjectsSetAside');

  async function writeAlone(agent: LocalAgent): Promise<void> {
    const api = await agent.open();
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'shop' } });
    const clerk = await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/clusterroles', {
      metadata: { name: 'clerk' },
    });
    await api.call('POST', `${SHOP}/secrets`, { metadata: { name: 'password' }, stringData: { word: 'secret' } });
    const ownerReferences = [
      { apiVersion: clerk.apiVersion, kind: clerk.kind, name: 'clerk', uid: clerk.metadata.uid },
    ];
    for (const name of ['early', 'late'])
      await api.call('POST', `${SHOP}/configmaps`, { metadata: { name, ownerReferences } });
    const metadata = { labels: { app: 'web' } };
    const template = { metadata, spec: { containers: [{ name: 'web', image: 'web' }] } };
    const spec = { selector: { matchLabels: metadata.labels }, template };
    await api.call('POST', '/apis/apps/v1/namespaces/shop/deployments', { metadata: { name: 'web' }, spec });
    await until('its pod', async () => (await api.list(`${SHOP}/pods`)).length === 1);
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-set-aside-'));
    agents = (await localAgents(3, folder)) as typeof agents;
    const [one, two, away] = agents;
    const clock = join(folder, 'clock');
    for (const agent of agents)
      agent.launcher = ['env', ...Object.entries(longPartitionEnv(clock)).map((pair) => pair.join('='))];
    await startTogether(MAIN, agents);
    await until('three registered peers', async () => (await away.status()).registered.length === 3);
    await (await away.open()).call('POST', CONFIGMAPS, { metadata: { name: 'deleted' } });
    await Promise.all([one.stop(), two.stop()]);
    await away.ready(1);
    await writeAlone(away);
    await away.stop();
    await Promise.all([one.start(MAIN), two.start(MAIN)]);
    await one.ready(2);
    await (await one.open()).call('DELETE', `${CONFIGMAPS}/deleted`);
    await overflowTombstones(await one.open(), clock);
    await away.start(MAIN);
    await one.ready(3);
  });

  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('are reported and listed, without what was deleted', async () => {
    assert.match((await until('the problem', problem)).remedy, /skein conflicts --restore/);
    const listed = await conflicts('--set-aside');
    for (const name of ['secret/password', 'deployment.apps/web', '/clerk']) assert.ok(listed.includes(name), listed);
    assert.doesNotMatch(listed, /configmap\/deleted/);
    const api = await agents[0].open();
    for (const path of [`${CONFIGMAPS}/deleted`, `${SHOP}/secrets/password`])
      await assert.rejects(api.get(path), /not found/);
    await until('the end of its pod', async () => (await api.list(`${SHOP}/pods`)).length === 0);
  });

  it('are restored without a reference to an owner that is gone', async () => {
    await conflicts('--restore', '-n', 'shop', 'configmap/early');
    const { metadata } = await (await agents[0].open()).get(`${SHOP}/configmaps/early`);
    assert.equal(metadata.ownerReferences, undefined);
  });

  it('get their owners and field managers when an interrupted restore is repeated', async () => {
    const api = await agents[0].open();
    const owner = { apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: 'former' };
    const managedFields = [
      {
        manager: 'helm',
        operation: 'Apply',
        apiVersion: 'v1',
        fieldsType: 'FieldsV1',
        fieldsV1: { 'f:data': { 'f:a': {} } },
      },
    ];
    const objects = [
      { metadata: { name: 'empty', ownerReferences: [owner] } },
      { metadata: { name: 'managed', ownerReferences: [owner], managedFields }, data: { a: 'b' } },
      { metadata: { name: 'foreign', ownerReferences: [owner] } },
      { metadata: { name: 'owner', uid: 'former' } },
    ];
    const items = objects.map(({ metadata, ...rest }) => {
      const value = { apiVersion: 'v1', kind: 'ConfigMap', ...rest, metadata: { ...metadata, namespace: 'default' } };
      return { group: '', resource: 'configmaps', dropped: [{ value }] } as unknown as ListedConflict;
    });
    await api.call('POST', CONFIGMAPS, { metadata: { name: 'foreign' } });
    const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
    const context = { env: {}, clock: systemClock, stdout: silent, stderr: silent } as unknown as CliContext;
    const { client } = await connect({ dataDir: agents[0].dataDir }, context);
    const create: typeof client.create = (resource, object, options) =>
      object.metadata.name === 'owner'
        ? Promise.reject(new ApiError(503, 'ServiceUnavailable', 'no leader'))
        : client.create(resource, object, options);
    await assert.rejects(
      restoreObjects(Object.create(client, { create: { value: create } }), items, context),
      /no leader/,
    );
    assert.equal(await restoreObjects(client, items, context), 1);
    const read = async (name: string) => (await api.get(`${CONFIGMAPS}/${name}`)).metadata;
    const { uid } = await read('owner');
    for (const name of ['empty', 'managed']) {
      const { ownerReferences, annotations = {} } = await read(name);
      assert.deepEqual([ownerReferences, annotations], [[{ ...owner, uid }], {}]);
    }
    assert.deepEqual(
      (await read('managed')).managedFields.find(({ manager }: Json) => manager === 'helm').fieldsV1,
      managedFields[0]?.fieldsV1,
    );
    assert.equal((await read('foreign')).ownerReferences, undefined);
    assert.equal(await restoreObjects(client, items, context), 4);
  });

  it('are listed with a warning if some are missing', async () => {
    const [program, ...args] = commandLine(MAIN, 'conflicts', '--set-aside', '--data-dir', agents[0].dataDir);
    const warnings = async () => (await promisify(execFile)(program, args)).stderr;
    assert.doesNotMatch(await warnings(), /has only/);
    const api = await agents[0].open();
    const path = '/api/v1/namespaces/kube-system/configmaps/skein-set-aside';
    await api.call('PUT', path, { ...(await api.get(path)), data: { objects: '99' } });
    assert.match(await warnings(), /has only \d+ of the 99 objects/);
  });

  it('are restored one at a time or all together, which ends the problem', async () => {
    const api = await agents[0].open();
    assert.match(
      await conflicts('--restore', '-n', 'shop', 'secret/password'),
      /^Secret shop\/password restored\nWhen/,
    );
    assert.equal((await api.get(`${SHOP}/secrets/password`)).data.word, btoa('secret'));
    const said = await conflicts('--restore');
    for (const line of ['shop/password exists', 'ClusterRole clerk restored', '--dismiss'])
      assert.ok(said.includes(line), said);
    const clerk = await api.get('/apis/rbac.authorization.k8s.io/v1/clusterroles/clerk');
    assert.equal((await api.get(`${SHOP}/configmaps/late`)).metadata.ownerReferences[0].uid, clerk.metadata.uid);
    await until('the pod', async () => (await api.list(`${SHOP}/pods`))[0]?.status.phase === 'Running');
    await conflicts('--dismiss');
    await until('the end of the problem', async () => !(await problem()));
    assert.equal(await conflicts('--restore'), 'No objects are set aside.');
  });
});
