import assert from 'node:assert/strict';
import { createMachineWatch, createNodeHeartbeats } from '../../../src/cluster/liveness.js';
import { silentLogger } from '../../../src/base/log.js';
import type { Liveness, Member, MembershipView } from '../../../src/p2p/membership-view.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('when nodes were heard', () => {
  it('moves on while a node lives, and stops where it fell silent', async () => {
    const clock = new ManualClock();
    const members: Member[] = [];
    const listeners: (() => void)[] = [];
    let looks = 0;
    const set = (id: string, name: string, liveness: Liveness) => {
      const at = members.findIndex((member) => member.id === id);
      const member = { id, name, liveness, sinceMs: clock.monotonicMs(), attributes: {} } as unknown as Member;
      if (at < 0) members.push(member);
      else members[at] = member;
      for (const listener of listeners) listener();
    };
    const view = {
      members: () => {
        looks += 1;
        return members;
      },
      onChange: (listener: () => void) => {
        listeners.push(listener);
        return () => undefined;
      },
    } as Partial<MembershipView> as MembershipView;
    const heartbeats = createNodeHeartbeats(view, clock);
    assert.equal(heartbeats.heardMs('n1'), undefined);
    set('p1', 'n1', 'alive');
    for (let i = 0; i < 5; i++) {
      const age = clock.nowMs() - (heartbeats.heardMs('n1') ?? NaN);
      assert.ok(age >= 0 && age < 10_000, `${age}`);
      await clock.advance(7_000);
    }
    set('p1', 'n1', 'suspect');
    const silentMs = clock.nowMs();
    await clock.advance(60_000);
    assert.equal(heartbeats.heardMs('n1'), silentMs);
    // The machine came back as another peer.
    set('p2', 'n1', 'alive');
    assert.ok((heartbeats.heardMs('n1') ?? 0) > clock.nowMs() - 10_000);
    looks = 0;
    for (let i = 0; i < 1_000; i++) heartbeats.heardMs(`n${i}`);
    assert.ok(looks <= 1, 'a thousand nodes are found in one look');
  });
});

describe('where a silent machine is probed', () => {
  const node = {
    metadata: { name: 'home' },
    spec: { podCIDR: '10.244.2.0/24' },
    status: {
      addresses: [{ type: 'InternalIP', address: '192.168.1.10' }],
      daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } },
    },
  };
  const silent = {
    id: 'home',
    name: 'home',
    liveness: 'dead',
    addresses: ['192.168.1.10:7443'],
    attributes: { address: '192.168.1.10', apiPort: 6443, kubeletPort: 10_250 },
  };

  async function probed(own: object, ...others: object[]): Promise<string[]> {
    const self = { id: 'self', name: 'self', liveness: 'alive', attributes: own };
    const membership = {
      self,
      members: () => [self, ...others],
      onChange: () => () => undefined,
      setAttributes: () => undefined,
    } as unknown as MembershipView;
    const addresses: string[] = [];
    const tcpProbe = (address: string) => Promise.resolve(addresses.push(address) < 0);
    const reader = { list: () => [node] } as unknown as Parameters<typeof createMachineWatch>[2];
    const watch = createMachineWatch({ clock: new ManualClock(), log: silentLogger }, { membership, tcpProbe }, reader);
    await watch.start();
    await watch.stop();
    return addresses;
  }

  it('is its own address on a LAN', async () => {
    assert.deepEqual(await probed({}, silent), ['192.168.1.10:7443', '192.168.1.10:10250', '192.168.1.10:6443']);
    assert.deepEqual(await probed({}), ['192.168.1.10:10250']);
  });

  it('is its address in the pod network behind a NAT, also when it was never heard', async () => {
    assert.deepEqual(await probed({}, { ...silent, reachableAt: [] }), ['10.244.2.1:10250']);
    assert.deepEqual(await probed({ behindNat: true }), ['10.244.2.1:10250']);
  });
});

describe('the machine of a node that lives by its Lease', () => {
  it('is probed only once a renewal is overdue', async () => {
    const clock = new ManualClock();
    const node = {
      metadata: { name: 'w1', labels: { 'skein.dev/kubelet': 'worker' } },
      status: {
        addresses: [{ type: 'InternalIP', address: '192.0.2.1' }],
        daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } },
      },
    };
    const lease = { metadata: { resourceVersion: '0' } };
    const self = { id: 'self', name: 'self', liveness: 'alive', attributes: {} };
    const membership = { self, members: () => [self], onChange: () => () => undefined, setAttributes: () => undefined };
    let probes = 0;
    const watch = createMachineWatch(
      { clock, log: silentLogger },
      { membership: membership as unknown as MembershipView, tcpProbe: () => Promise.resolve(++probes < 0) },
      { list: () => [node] as never, get: () => lease },
    );
    await watch.start();
    for (let renewal = 1; renewal <= 5; renewal++) {
      lease.metadata.resourceVersion = String(renewal);
      await clock.advance(10_000);
    }
    assert.equal(probes, 0);
    await clock.advance(20_000);
    await watch.stop();
    assert.ok(probes > 0);
  });
});
