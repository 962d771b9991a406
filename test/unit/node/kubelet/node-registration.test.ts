import assert from 'node:assert/strict';
import { noMetrics } from '../../../../src/base/metrics.js';
import { Controller } from '../../../../src/client/controller.js';
import { NodeFaults } from '../../../../src/node/kubelet/node-faults.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { canonicalQuantity } from '../../../../src/api/quantity.js';
import { LEASES, NODES } from '../../../../src/api/resource.js';
import { NodeRegistration } from '../../../../src/node/kubelet/node-registration.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

describe('the registration of a node', () => {
  const clock = new ManualClock();
  const client = new MemoryClient({ clock, random: seededRandom(1) });
  const pressure = () => Promise.resolve({ memory: false, disk: false, pids: false });
  const machine = {
    architecture: 'amd64',
    bootId: '',
    machineId: '',
    systemUuid: '',
    kernelVersion: '',
    osImage: '',
    cpus: 2,
    memoryBytes: 2 ** 30,
    swapBytes: 0,
    ephemeralStorageBytes: 2 ** 30,
    pressure,
  };
  const runtime = new FakeRuntime({ clock, random: seededRandom(2) });
  const faults: NodeFaults = new NodeFaults(() => registration.refresh());
  const registration = new NodeRegistration(
    { client, clock, machine, runtime, faults, log: silentLogger },
    { nodeName: 'a', addresses: ['192.0.2.1'], kubeletVersion: 'v1', kubeletPort: 10_250, heartbeatMs: 60_000 },
  );
  const turn = async (ms: number) => {
    for (let left = ms; left > 0; left -= 1000) await clock.advance(1000);
  };
  const leases = () => client.all(LEASES);

  after(() => registration.stop());

  it('says nothing of the node before its kubelet runs, also when something about it changes', async () => {
    registration.refresh();
    await turn(5_000);
    assert.deepEqual(client.all(NODES), []);
    await registration.start();
  });

  it('writes amounts as the API keeps them, which would else seem to change at every look', async () => {
    await turn(20_000);
    const { capacity = {}, allocatable = {} } = client.all(NODES)[0]?.status ?? {};
    assert.equal(capacity['memory'], '1Gi');
    for (const amount of Object.values({ ...capacity, ...allocatable }))
      assert.equal(canonicalQuantity(amount), amount);
  });

  it("shows a controller's fault while it keeps failing, but not a single failure", async () => {
    let failures = 1;
    const reconcile = () => (failures-- > 0 ? Promise.reject(new Error('EADDRINUSE')) : Promise.resolve());
    const controller = new Controller(
      { clock, log: silentLogger, metrics: noMetrics, faults },
      { name: 'dns', fault: 'DNSUnavailable', waitFor: [], reconcile },
    );
    const shownAfter = async (count: number) => {
      failures = count;
      controller.queue.add('dns');
      await turn(5_000);
      const found = client.all(NODES)[0]?.status?.conditions?.find(({ type }) => type.endsWith('DNSUnavailable'));
      return found && `${found.status}: ${found.message}`;
    };
    await controller.start();
    assert.equal(await shownAfter(1), undefined);
    assert.equal(await shownAfter(Infinity), 'True: EADDRINUSE');
    assert.equal(await shownAfter(0), 'False: it works again');
    await controller.stop();
  });

  it('reports the capacity of swap, and removes it when there is none', async () => {
    for (const capacity of [2 ** 33, 0]) {
      machine.swapBytes = capacity;
      await turn(20_000);
      assert.deepEqual(client.all(NODES)[0]?.status?.nodeInfo?.swap, capacity ? { capacity } : undefined);
    }
  });

  it('reads the Node again only when a watch shows another version, or none', async () => {
    const own = new MemoryClient({ clock, random: seededRandom(3) });
    const get = own.get.bind(own);
    let reads = 0;
    own.get = (resource, ...rest) => ((reads += resource === NODES ? 1 : 0), get(resource, ...rest));
    const watchedNode = () => own.all(NODES)[0];
    const worker = new NodeRegistration(
      { client: own, clock, machine, runtime, log: silentLogger, watchedNode },
      { nodeName: 'b', addresses: ['192.0.2.2'], kubeletVersion: 'v1', kubeletPort: 10_250 },
    );
    await worker.start();
    await turn(60_000);
    assert.equal(reads, 1);
    await own.patch(NODES, '', 'b', 'merge', { status: { conditions: [] } }, { subresource: 'status' });
    await turn(60_000);
    assert.equal(reads, 2);
    assert.equal(watchedNode()?.status?.conditions?.at(-1)?.reason, 'KubeletReady');
    await own.delete(NODES, '', 'b');
    await turn(10_000);
    assert.equal(watchedNode()?.metadata.name, 'b');
    await worker.stop();
  });

  it('tries about once a second however long the API is away, and says so once', async () => {
    let [tries, warnings] = [0, 0];
    const get = () => {
      tries++;
      return Promise.reject(new Error('no peer is reachable'));
    };
    const away = new NodeRegistration(
      {
        client: Object.assign(Object.create(client) as MemoryClient, { get }),
        clock,
        machine,
        runtime,
        log: {
          ...silentLogger,
          warn: () => {
            warnings++;
          },
        },
      },
      { nodeName: 'b', addresses: ['192.0.2.2'], kubeletVersion: 'v1', kubeletPort: 10_250 },
    );
    await away.start();
    await turn(100_000);
    await away.stop();
    assert.ok(tries > 50 && tries <= 112, `${tries} tries`);
    assert.equal(warnings, 1);
  });

  it('makes a Lease that goes with the Node, and writes it no more', async () => {
    await turn(20_000);
    const [lease, ...more] = leases();
    const node = client.all(NODES).find(({ metadata }) => metadata.name === 'a');
    assert.equal(more.length, 0);
    assert.deepEqual([lease?.metadata.namespace, lease?.metadata.name], ['kube-node-lease', 'a']);
    assert.deepEqual([lease?.spec?.holderIdentity, lease?.spec?.leaseDurationSeconds], ['a', 40]);
    assert.deepEqual(lease?.metadata.ownerReferences, [
      { apiVersion: 'v1', kind: 'Node', name: 'a', uid: node?.metadata.uid },
    ]);
    await turn(120_000);
    assert.equal(leases()[0]?.metadata.resourceVersion, lease?.metadata.resourceVersion);
  });

  it('makes it again when somebody has deleted it', async () => {
    await client.delete(LEASES, 'kube-node-lease', 'a');
    await turn(80_000);
    assert.equal(leases().length, 1);
  });

  it('keeps a condition that another sets while it looks at the machine', async () => {
    const patch = { status: { conditions: [{ type: 'KernelDeadlock', status: 'True' }] } };
    const short = { memory: true, disk: false, pids: false };
    machine.pressure = async () => {
      machine.pressure = () => Promise.resolve(short);
      await client.patch(NODES, '', 'a', 'strategic', patch, { subresource: 'status' });
      return short;
    };
    registration.refresh();
    await turn(1_000);
    machine.pressure = pressure;
    const holding = client.all(NODES)[0]?.status?.conditions?.filter(({ status }) => status === 'True');
    assert.deepEqual(
      holding?.map(({ type }) => type),
      ['KernelDeadlock', 'MemoryPressure', 'Ready'],
    );
  });

  it('offers to pods the extended resources that others announce, for as long as they do', async () => {
    const announced = (amount: string | null) => ({ status: { capacity: { 'example.com/fakecpu': amount } } });
    const amounts = () => {
      const { capacity, allocatable } = client.all(NODES)[0]?.status ?? {};
      return [capacity?.['example.com/fakecpu'], allocatable?.['example.com/fakecpu'], allocatable?.['cpu']];
    };
    await client.patch(NODES, '', 'a', 'merge', announced('1000'), { subresource: 'status' });
    await turn(80_000);
    assert.deepEqual(amounts(), ['1000', '1000', '2']);
    const { resourceVersion } = client.all(NODES)[0]?.metadata ?? {};
    await turn(30_000);
    assert.equal(client.all(NODES)[0]?.metadata.resourceVersion, resourceVersion, 'nothing changed');
    await client.patch(NODES, '', 'a', 'merge', announced(null), { subresource: 'status' });
    await turn(80_000);
    assert.deepEqual(amounts(), [undefined, undefined, '2']);
  });
});
