import assert from 'node:assert/strict';
import type { KubeObject, Stored } from '../../../src/api/object.js';
import type { GroupResource } from '../../../src/api/resource.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { silentLogger } from '../../../src/base/log.js';
import { firstUseAfter, KubernetesRelease, releaseState } from '../../../src/cluster/kubernetes-release.js';
import type { Member } from '../../../src/p2p/membership-view.js';
import { foundedRegistry, nextRegistry, type PeerRegistry } from '../../../src/store/replication/peer-registry.js';

const member = (name: string, version: string, liveness = 'alive') =>
  ({ id: name, name, liveness, attributes: { version } }) as unknown as Member;
const [OLD, NEW] = ['v1.32.3+skein', 'v1.36.4+skein'];
const epoch = { n: 1, leader: 'a' };

/** The registry once a sequencer that hears these releases has nothing more to change. */
function settled(start: PeerRegistry, heard: Readonly<Record<string, number | undefined>>): PeerRegistry {
  const registry = { ...start, metadata: { resourceVersion: '1' } };
  const next = nextRegistry(
    registry,
    { self: 'a', epoch, voters: Object.keys(heard), majorityRevision: 1 },
    { nameOf: (id) => id, formatsOf: () => undefined, kubernetesOf: (id) => heard[id], isRevoked: () => false },
  );
  return next ? settled(next, heard) : registry;
}

const storeOf = (objects: Readonly<Record<string, readonly object[]>>) => ({
  list: <T extends KubeObject>({ resource }: GroupResource<T>) => (objects[resource] ?? []) as Stored<T>[],
});

describe('the Kubernetes release of a cluster', () => {
  const released = foundedRegistry(
    ['a', 'b', 'c'].map((id) => ({ id, name: id })),
    epoch,
  );
  const upgraded = settled(released, { a: 36, b: 36, c: 36 });

  it('waits for a registered peer that is switched off', () => {
    const registry = settled(released, { a: 36, b: 36 });
    assert.deepEqual(releaseState(registry, [member('a', NEW), member('b', NEW)]), { minor: 32, waitingFor: ['c'] });
  });

  it('does not name an upgraded peer that an older sequencer has not recorded', () => {
    assert.deepEqual(releaseState(released, [member('a', NEW), member('b', OLD)]), {
      minor: 32,
      waitingFor: ['b', 'c'],
    });
  });

  it('rises with the last peer, and stays while an upgraded one is away', () => {
    assert.deepEqual(releaseState(settled(upgraded, { a: 36, b: 36 }), []), { minor: 36, waitingFor: [] });
  });

  it('falls when a peer is rolled back, even if that peer keeps the registry', () => {
    assert.equal(releaseState(settled(upgraded, { a: 36, b: 32 }), []).minor, 32);
    assert.deepEqual(releaseState(upgraded, [member('b', OLD)]), { minor: 32, waitingFor: ['b'] });
  });

  it('does not fall for a newcomer that has not announced its build yet', () => {
    assert.equal(releaseState(settled(upgraded, { a: 36, b: 36, d: undefined }), []).minor, 36);
  });

  it('does not wait for a witness or a removed peer', () => {
    const peers = [...upgraded.peers, { id: 'w', name: 'w', witness: true as const }];
    assert.equal(releaseState({ peers }, [member('w', 'witness'), member('gone', OLD, 'dead')]).minor, 36);
  });
});

describe('what an older build would ignore', () => {
  const metadata = { namespace: 'shop', name: 'web' };
  const kinds = KindRegistry.load();
  const use = (objects: Record<string, object[]>) => firstUseAfter(32, kinds, storeOf(objects));

  it('is a setting or an object that needs 1.36', () => {
    assert.equal(use({ pods: [{ metadata, spec: { hostUsers: false } }] }), 'spec.hostUsers of Pod shop/web');
    const template = { spec: { volumes: [{ name: 'a' }, { name: 'b', image: {} }] } };
    assert.equal(
      use({ jobs: [{ metadata, spec: { template } }] }),
      'spec.template.spec.volumes[1].image of Job shop/web',
    );
    assert.equal(use({ mutatingadmissionpolicies: [{ metadata: { name: 'p' } }] }), 'MutatingAdmissionPolicy p');
  });

  it('is nothing that components write by themselves', () => {
    const pods = [{ metadata, spec: {}, status: { observedGeneration: 1 } }];
    assert.equal(
      use({ pods, servicecidrs: [{ metadata: { name: 'kubernetes' } }], ipaddresses: [{ metadata }] }),
      undefined,
    );
  });

  it('keeps it from joining; if it is there anyway, is a warning, and newer status fields are removed', async () => {
    const pod = { metadata, spec: { hostUsers: false }, status: { observedGeneration: 1 } };
    const store = {
      ...storeOf({ pods: [pod] }),
      get: () => pod,
      watch: () => () => undefined,
      revision: 1,
      registry: undefined,
    };
    const members = [member('a', NEW)];
    let changed = (): void => undefined;
    let wrote: (object: unknown) => void;
    const written = new Promise((resolve) => (wrote = resolve));
    const release = new KubernetesRelease({
      log: silentLogger,
      kinds,
      store: store as never,
      membership: { members: () => members, onChange: (listener) => ((changed = listener), () => undefined) },
      client: { updateStatus: (_resource, object) => (wrote(object), Promise.resolve(object as never)) },
    });
    await release.start();
    assert.match(release.joinRefusal() ?? '', /has Kubernetes 1.32 and would ignore spec.hostUsers of Pod shop\/web/);
    assert.deepEqual([release.joinRefusal(36), release.warnings(), kinds.features.minor], [undefined, [], 36]);
    members.push(member('b', OLD));
    changed();
    assert.deepEqual([release.warnings().length, kinds.features.minor, await written], [1, 32, pod]);
    await release.stop();
  });
});
