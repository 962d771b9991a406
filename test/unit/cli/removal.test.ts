import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { LEASES, NODES, PERSISTENTVOLUMES, PODS } from '../../../src/api/resource.js';
import { DRAIN, drainOf, UNCORDON } from '../../../src/api/skein/drains.js';
import { COPIES, SKEIN_DRIVER, writeLeaseName } from '../../../src/api/storage/claims.js';
import { acceptedCopiesOf } from '../../../src/api/storage/lease-notes.js';
import { seededRandom } from '../../../src/base/random.js';
import type { ClusterStatus } from '../../../src/cli/commands/status.js';
import { Departure, readCluster } from '../../../src/cli/leaving/departure.js';
import { planDeparture } from '../../../src/cli/leaving/plan.js';
import { machineOf } from '../../../src/cli/leaving/remains.js';
import { removeMachine, type RemovalFlags } from '../../../src/cli/leaving/removal.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

const statusWith = (fields: object) => ({ peers: [], ...fields }) as unknown as ClusterStatus;
const peer = (name: string, id = `id-${name}`) => ({ id, name });

/** A cluster of the nodes a, b and c, from which a is removed. */
function stage({ isUp = true, members = ['a', 'b', 'c'] } = {}) {
  const clock = new ManualClock();
  const client = new MemoryClient({ clock, random: seededRandom(1) });
  for (const name of ['a', 'b', 'c']) {
    const status = name !== 'a' || isUp ? 'True' : 'Unknown';
    client.seed(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status }] } });
  }
  // As admission does. No controller runs here, so the drain waits like one that a budget blocks.
  const patch = client.patch.bind(client);
  client.patch = async (...args) => {
    const patched = await patch(...args);
    if (patched.metadata.annotations?.[DRAIN] !== 'force') return patched;
    const conditions = [
      { type: 'Ready', status: 'True' },
      { type: 'Drained', status: 'False', reason: 'Draining', message: 'a budget' },
    ];
    await patch(NODES, '', 'a', 'merge', { status: { conditions } }, { subresource: 'status' });
    const annotations = { [DRAIN]: `force since ${new Date(clock.nowMs()).toISOString()}` };
    return patch(args[0], '', 'a', 'merge', { metadata: { annotations } });
  };
  const state = { members, output: '', outcome: 'running', revokes: true };
  const sink = { write: (text: string) => Boolean((state.output += text)), once: () => undefined };
  const context = { stdin: Readable.from([]), stdout: sink, stderr: sink, env: {}, homeDir: '', clock };
  const leaving = { node: 'a', obstacle: isUp ? undefined : 'node a is not ready', isErased: false };
  const run = (flags: RemovalFlags = {}) => {
    state.outcome = 'running';
    const deps = {
      client,
      status: () => Promise.resolve(statusWith({ registered: state.members.map((name) => peer(name)) })),
      departure: async () =>
        new Departure(planDeparture(await readCluster(client, 'a'), leaving), { client, leaving }, flags, context),
      revoke() {
        if (!state.revokes || !state.members.includes('a')) return Promise.reject(new Error('refused'));
        state.members = state.members.filter((name) => name !== 'a');
        return Promise.resolve();
      },
    };
    void removeMachine(deps, 'a', flags, context).then(
      () => (state.outcome = 'done'),
      (error: Error) => (state.outcome = error.message),
    );
    return clock.advance(3_000);
  };
  const addPod = (name: string, kind: string) => {
    const ownerReferences = [{ apiVersion: 'apps/v1', kind, name, uid: name, controller: true }];
    client.seed(PODS, {
      metadata: { namespace: 'ns', name, ownerReferences },
      spec: { nodeName: 'a', containers: [] },
    });
  };
  const lease = { namespace: 'kube-system', name: writeLeaseName('v') };
  const addVolume = (homes: string) => {
    const spec = { csi: { driver: SKEIN_DRIVER, volumeHandle: 'v' }, claimRef: { namespace: 'ns', name: 'data' } };
    client.seed(PERSISTENTVOLUMES, { metadata: { name: 'v', annotations: { [COPIES]: homes } }, spec });
    client.seed(LEASES, { metadata: lease, spec: { holderIdentity: 'a', renewTime: '2026-01-01T00:00:00.000000Z' } });
  };
  const moveVolume = async (holderIdentity: string, homes: string) => {
    await client.patch(LEASES, lease.namespace, lease.name, 'merge', { spec: { holderIdentity } });
    await client.patch(PERSISTENTVOLUMES, '', 'v', 'merge', { metadata: { annotations: { [COPIES]: homes } } });
    await clock.advance(2_000);
  };
  const node = () => client.all(NODES).find(({ metadata }) => metadata.name === 'a');
  const stopping = () => client.all(PODS).flatMap(({ metadata }) => (metadata.deletionTimestamp ? metadata.name : []));
  return { clock, client, state, run, addPod, addVolume, moveVolume, node, stopping };
}

describe('the removal of a machine', () => {
  it('drains a running one before it revokes it, and leaves neither its Node nor its pods', async () => {
    const { clock, client, state, run, addPod, node, stopping } = stage();
    addPod('web', 'ReplicaSet');
    addPod('logs', 'DaemonSet');
    await run();
    assert.deepEqual([stopping(), drainOf(node())?.isForced, state.members.length], [[], true, 3]);
    assert.match(state.output, /waiting for a budget/);
    await client.delete(PODS, 'ns', 'web', { gracePeriodSeconds: 0 });
    await clock.advance(3_000);
    assert.deepEqual([state.outcome, state.members, node(), client.all(PODS)], ['done', ['b', 'c'], undefined, []]);
  });

  it('waits two minutes for a disruption budget, and no longer than the timeout for a pod', async () => {
    const { clock, state, run, addPod, stopping } = stage();
    addPod('web', 'ReplicaSet');
    await run({ moveTimeout: '5m' });
    await clock.advance(110_000);
    assert.deepEqual(stopping(), []);
    await clock.advance(10_000);
    assert.deepEqual(stopping(), ['web']);
    await clock.advance(180_000);
    assert.deepEqual(state.members, ['b', 'c']);
  });

  it('ends, and deletes no pod, when somebody uncordons the node', async () => {
    const { clock, client, state, run, addPod, stopping } = stage();
    addPod('web', 'ReplicaSet');
    await run();
    await client.patch(NODES, '', 'a', 'merge', UNCORDON);
    await clock.advance(180_000);
    assert.deepEqual([stopping(), state.members.length], [[], 3]);
    assert.match(state.outcome, /not removed, because the drain of node a was cancelled/);
  });

  it('ends its drain, but leaves the cordon of another, if the cluster refuses', async () => {
    const { clock, client, state, run, addPod, node } = stage();
    await client.patch(NODES, '', 'a', 'merge', { spec: { unschedulable: true } });
    addPod('web', 'ReplicaSet');
    state.revokes = false;
    await run();
    await client.delete(PODS, 'ns', 'web', { gracePeriodSeconds: 0 });
    await clock.advance(3_000);
    assert.deepEqual([state.outcome, drainOf(node()), node()?.spec?.unschedulable], ['refused', undefined, true]);
  });

  it('waits until a volume of a dead one has a new writer and a new copy', async () => {
    const { client, state, run, addVolume, moveVolume, node } = stage({ isUp: false });
    addVolume('a,b');
    await run();
    assert.match(state.outcome, /--allow-data-loss/);
    assert.deepEqual(acceptedCopiesOf(client.all(LEASES)[0]), []);
    await run({ allowDataLoss: true });
    assert.deepEqual(acceptedCopiesOf(client.all(LEASES)[0]), ['b']);
    assert.equal(node(), undefined);
    await moveVolume('b', 'b');
    assert.equal(state.outcome, 'running');
    await moveVolume('b', 'b,c');
    assert.equal(state.outcome, 'done');
    assert.match(state.output, /waiting for a copy to take over volume v.*\nwaiting for a new copy of volume v/);
  });

  it('accepts no loss that it has not named, if the Node is gone already', async () => {
    const { client, state, run, addVolume } = stage({ isUp: false, members: ['b', 'c'] });
    addVolume('a,b');
    await client.delete(NODES, '', 'a');
    await run({ allowDataLoss: true });
    assert.deepEqual([state.outcome, acceptedCopiesOf(client.all(LEASES)[0])], ['done', []]);
    assert.match(state.output, /skein volume failover ns\/data/);
  });

  it('finishes an interrupted removal, but gives up no data without consent', async () => {
    const { state, run, addVolume, node } = stage({ isUp: false, members: ['b', 'c'] });
    addVolume('a');
    await run();
    assert.match(state.outcome, /--allow-data-loss/);
    assert.ok(node());
    await run({ allowDataLoss: true });
    assert.deepEqual([state.outcome, node()], ['done', undefined]);
    assert.match(state.output, /claim ns\/data\) is on no machine now/);
  });

  it('keeps the Node, uncordoned, if the cluster refuses', async () => {
    const { state, run, node } = stage();
    state.revokes = false;
    await run();
    assert.equal(state.outcome, 'refused');
    assert.ok(node() && !node()?.spec?.unschedulable);
  });

  it('stops no pod of the only peer', async () => {
    const { state, run, addPod, stopping } = stage({ members: ['a'] });
    state.revokes = false;
    addPod('web', 'ReplicaSet');
    await run();
    assert.deepEqual([state.outcome, stopping()], ['refused', []]);
  });

  it('leaves a Node to another machine of the same name', () => {
    const nodeOf = (fields: object, target: string) => machineOf(statusWith(fields), target).node;
    assert.equal(nodeOf({ registered: [peer('a')] }, 'id-a'), 'a');
    assert.equal(nodeOf({ workers: [peer('a')] }, 'a'), 'a');
    assert.equal(nodeOf({ registered: [peer('a'), peer('a', 'new')] }, 'id-a'), undefined);
    assert.equal(nodeOf({ registered: [peer('a')], workers: [peer('a')] }, 'a'), undefined);
    assert.equal(nodeOf({ peers: [{ ...peer('a', 'new'), liveness: 'alive' }] }, 'a'), undefined);
  });
});
