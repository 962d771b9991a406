import assert from 'node:assert/strict';
import { CostBudget } from '../../../../src/api/cel/evaluation.js';
import type {
  Device,
  DeviceClaim,
  DeviceRequest,
  ExactDeviceRequest,
  ResourceClaim,
  ResourceSlice,
} from '../../../../src/api/types/resource-v1.js';
import { allocationOf } from '../../../../src/control/scheduler/devices/allocation-result.js';
import { allocate } from '../../../../src/control/scheduler/devices/allocator.js';
import { DeviceMatcher } from '../../../../src/control/scheduler/devices/device-matcher.js';
import { DeviceUsage } from '../../../../src/control/scheduler/devices/device-usage.js';
import { extendedClaimOf } from '../../../../src/control/scheduler/devices/extended-claim.js';
import { Pools } from '../../../../src/control/scheduler/devices/pools.js';
import { pod } from './objects.js';

const DRIVER = 'gpu.example.com';
const NODE = { name: 'a', labels: { rack: '1' } };
const opaque = { driver: DRIVER, parameters: {} };
const classOf = (name: string) => ({ metadata: { name }, spec: { config: [{ opaque }] } });

const slice = (devices: Device[], spec: Partial<ResourceSlice['spec']> = {}): ResourceSlice => ({
  metadata: { name: 'slice' },
  spec: {
    driver: DRIVER,
    nodeName: 'a',
    pool: { name: 'pool', generation: 1, resourceSliceCount: 1 },
    devices,
    ...spec,
  },
});
const onNuma = (name: string, int: number): Device => ({ name, attributes: { numa: { int } } });
const exactly = (name: string, request: Partial<ExactDeviceRequest> = {}): DeviceRequest => ({
  name,
  exactly: { deviceClassName: 'gpu', ...request },
});
const where = (expression: string) => ({ selectors: [{ cel: { expression } }] });

/** Allocates claims one after the other on one node. */
function cluster(...slices: ResourceSlice[]) {
  const [usage, matcher, pools] = [new DeviceUsage(), new DeviceMatcher(), new Pools(slices)];
  let made = 0;
  const allocation = (devices: DeviceClaim) => {
    const claim: ResourceClaim = { metadata: { namespace: 'ns', name: `claim-${++made}` }, spec: { devices } };
    const context = { usage, matcher, classOf, celBudget: new CostBudget(), steps: { left: 1e6 } };
    const outcome = allocate([claim], pools.reachedBy(NODE), context);
    if (!outcome.ok) return outcome.reason;
    const result = allocationOf(claim, outcome.picks, {
      nodeName: 'a',
      now: '',
      classOf,
      newId: () => `share-${made}`,
    });
    usage.set(String(made), result.devices?.results ?? []);
    return result;
  };
  const names = (requests: DeviceRequest[], more: DeviceClaim = {}) => {
    const result = allocation({ requests, ...more });
    return typeof result === 'string' ? result : (result.devices?.results ?? []).map(({ device }) => device).join();
  };
  return { allocation, names, usage };
}
const NONE = 'cannot allocate all claims';

describe('the device allocator', () => {
  it('gives each device to one claim until that lets go, and to admin access besides', () => {
    const { names, usage } = cluster(slice([{ name: 'x' }, { name: 'y' }]));
    assert.equal(names([exactly('r')]), 'x');
    assert.equal(names([exactly('r', { allocationMode: 'All' })]), NONE);
    assert.equal(names([exactly('r', { allocationMode: 'All', adminAccess: true })]), 'x,y');
    assert.equal(names([exactly('r')]), 'y');
    usage.set('1', []);
    assert.equal(names([exactly('r')]), 'x');
  });

  it('selects by attributes, versions and capacities', () => {
    const device = (name: string, version: string, value: string): Device => ({
      name,
      attributes: { firmware: { version }, 'other.com/fast': { bool: true } },
      capacity: { memory: { value } },
    });
    const { names } = cluster(
      slice([device('old', '1.2.0', '80Gi'), device('small', '1.10.0', '8Gi'), device('right', '1.10.0', '80Gi')]),
    );
    const expression = `cel.bind(own, device.attributes["${DRIVER}"], own.firmware.isGreaterThan(semver("1.9.0")))
      && device.capacity["${DRIVER}"].memory.compareTo(quantity("40Gi")) > 0
      && device.attributes["other.com"].fast && !has(device.attributes["unknown.com"].x)`;
    assert.equal(names([exactly('r', where(expression))]), 'right');
    assert.match(
      names([exactly('r', where('device.attributes["a.com"].missing'))]),
      /request r: CEL runtime error: no such key/,
    );
  });

  it('goes back on an earlier choice for the sake of a later request or a constraint', () => {
    const devices = [onNuma('a', 0), onNuma('b', 1), onNuma('c', 1), { name: 'plain' }];
    const numa = `${DRIVER}/numa`;
    const picky = exactly('picky', where(`device.attributes["${DRIVER}"].?numa.orValue(1) == 0`));
    assert.equal(cluster(slice(devices)).names([exactly('any'), picky]), 'b,a');
    assert.equal(
      cluster(slice(devices)).names([exactly('r', { count: 2 })], { constraints: [{ matchAttribute: numa }] }),
      'b,c',
    );
    assert.equal(
      cluster(slice(devices)).names([exactly('r', { count: 3 })], { constraints: [{ distinctAttribute: numa }] }),
      NONE,
    );
  });

  it('takes the first subrequest that can be served, with its configuration', () => {
    const firstAvailable = [3, 2, 1].map((count) => ({ name: `n${count}`, deviceClassName: 'gpu', count }));
    const config = ['r/n3', 'r/n2', 'r'].map((name) => ({ requests: [name], opaque }));
    const result = cluster(slice([{ name: 'x' }, { name: 'y' }])).allocation({
      requests: [{ name: 'r', firstAvailable }],
      config,
    });
    assert.ok(typeof result !== 'string');
    assert.deepEqual(
      result.devices?.results?.map(({ request }) => request),
      ['r/n2', 'r/n2'],
    );
    assert.deepEqual(
      result.devices?.config?.map(({ source, requests }) => `${source} ${requests?.join()}`),
      ['FromClass r/n2', 'FromClaim r/n2', 'FromClaim r'],
    );
  });

  it('keeps partitions within the counters of their device', () => {
    const pool = { name: 'pool', generation: 1, resourceSliceCount: 2 };
    const part = (name: string, value: string): Device => ({
      name,
      consumesCounters: [{ counterSet: 'gpu', counters: { memory: { value } } }],
    });
    const { names } = cluster(
      slice([], { pool, sharedCounters: [{ name: 'gpu', counters: { memory: { value: '8Gi' } } }] }),
      slice(
        [
          part('whole', '8Gi'),
          part('half', '4Gi'),
          part('quarter', '2Gi'),
          part('other-half', '4Gi'),
          part('rest', '2Gi'),
        ],
        { pool },
      ),
    );
    assert.deepEqual(
      [names([exactly('r', { count: 2 })]), names([exactly('r')]), names([exactly('r')])],
      ['half,quarter', 'rest', NONE],
    );
  });

  it('shares a device as far as its capacity goes, in the steps of its policy', () => {
    const capacity = {
      bandwidth: { value: '10G', requestPolicy: { default: '1G', validRange: { min: '1G', step: '2G', max: '7G' } } },
    };
    const { allocation } = cluster(slice([{ name: 'nic', allowMultipleAllocations: true, capacity }]));
    const share = (requests: Record<string, string>) => {
      const result = allocation({ requests: [exactly('r', { capacity: { requests } })] });
      return typeof result === 'string' ? result : result.devices?.results?.[0]?.consumedCapacity?.['bandwidth'];
    };
    const asked = [
      { bandwidth: '8G' },
      { other: '1' },
      { bandwidth: '6G' },
      {},
      { bandwidth: '2G' },
      { [`${DRIVER}/bandwidth`]: '1' },
    ];
    assert.deepEqual(
      asked.map((one) => share(one as Record<string, string>)),
      [NONE, NONE, '7G', '1G', NONE, '1G'],
    );
  });

  it('avoids tainted devices unless they are tolerated', () => {
    const tainted = (name: string, effect: 'None' | 'NoSchedule'): Device => ({
      name,
      taints: [{ key: 'hot', effect }],
    });
    const { names } = cluster(slice([tainted('hot', 'NoSchedule'), tainted('noted', 'None')]));
    const tolerant = exactly('r', { tolerations: [{ key: 'hot', operator: 'Exists' }] });
    assert.deepEqual([names([exactly('r')]), names([exactly('r')]), names([tolerant])], ['noted', NONE, 'hot']);
  });

  it('uses only the newest generation of a pool, and only when it is complete and sound', () => {
    const pool = (generation: number, resourceSliceCount: number) => ({
      pool: { name: 'pool', generation, resourceSliceCount },
    });
    assert.equal(cluster(slice([{ name: 'old' }]), slice([{ name: 'new' }], pool(2, 1))).names([exactly('r')]), 'new');
    assert.equal(
      cluster(slice([{ name: 'x' }], pool(1, 2)), slice([{ name: 'x' }], pool(1, 2))).names([exactly('r')]),
      NONE,
    );
    assert.match(
      cluster(slice([{ name: 'x' }], pool(1, 2))).names([exactly('r', { allocationMode: 'All' })]),
      /pool is being updated/,
    );
  });

  it('says which nodes reach the devices, and prefers those that need no binding', () => {
    const rack = (value: string) => ({
      nodeSelectorTerms: [{ matchExpressions: [{ key: 'rack', operator: 'In' as const, values: [value] }] }],
    });
    const waiting = { bindingConditions: ['attached'], bindingFailureConditions: ['failed'] };
    const devices: Device[] = [
      { name: 'bound', allNodes: true, bindsToNode: true, ...waiting },
      { name: 'far', nodeSelector: rack('2') },
      { name: 'near', nodeSelector: rack('1') },
      { name: 'everywhere', allNodes: true },
    ];
    const { allocation } = cluster(slice(devices, { perDeviceNodeSelection: true }));
    const selectors = [1, 2, 3]
      .map(() => allocation({ requests: [exactly('r')] }))
      .map((one) => typeof one !== 'string' && one.nodeSelector);
    const only = { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['a'] }] }] };
    assert.deepEqual(selectors, [rack('1'), undefined, only]);
  });

  it('answers a plain shortage at once, and gives up on a search without end', () => {
    const devices = Array.from({ length: 30 }, (_, index) => onNuma(`d${index}`, index % 15));
    const requests = (count: number) => Array.from({ length: count }, (_, index) => exactly(`r${index}`));
    assert.equal(cluster(slice(devices)).names(requests(31)), NONE);
    const constraints = [{ distinctAttribute: `${DRIVER}/numa` }];
    assert.match(cluster(slice(devices)).names(requests(16), { constraints }), /gave up/);
  });

  it('pays for compiling selectors, and only once while they are remembered', () => {
    const long = (index: number) => ({ cel: { expression: `true // ${String(index).padEnd(10_000)}` } });
    const requests = [exactly('r', { selectors: Array.from({ length: 8 }, (_, index) => long(index)) })];
    const { names } = cluster(slice([{ name: 'x' }]));
    assert.match(names(requests), /cost limit/);
    assert.equal(names(requests), 'x');
  });

  it('pays for a regular expression by its compiled size, also for one that is put together at run time', () => {
    const matching = (pattern: string) =>
      cluster(slice([{ name: 'x' }])).names([exactly('r', where(`device.driver.matches(${pattern})`))]);
    assert.equal(matching(String.raw`r'^([a-z]{1,63}\.){2}com$'`), 'x');
    assert.match(matching(`'' + '${'a{1000}'.repeat(500)}'`), /cost limit/);
    assert.match(matching(`'' + '(${'a?'.repeat(500)}){1000}'`), /cost limit/);
  });

  it('pays for the capacities that a request names, at every device', () => {
    const devices = Array.from({ length: 100 }, (_, index) => ({ name: `d${index}` }));
    const requests = Object.fromEntries(Array.from({ length: 5_000 }, (_, index) => [`c${index}`, '1']));
    assert.match(cluster(slice(devices)).names([exactly('r', { capacity: { requests } })]), /gave up/);
  });

  it('makes one request for each container of an extended resource, and lets init containers reuse them', () => {
    const asking = (name: string, count: string) => ({ name, resources: { requests: { 'example.com/gpu': count } } });
    const spec = { initContainers: [asking('init', '3')], containers: [asking('one', '2'), { name: 'none' }] };
    const { claim, requestMappings } = extendedClaimOf(pod('p', {}, spec), new Map([['example.com/gpu', 'gpu']]));
    assert.deepEqual(
      claim.spec.devices?.requests?.map((one) => one.exactly?.count),
      [1, 2],
    );
    assert.deepEqual(
      requestMappings.map((one) => `${one.containerName} ${one.requestName}`),
      ['one container-1-request-0', 'init container-1-request-0', 'init container-0-request-0'],
    );
  });
});
