import assert from 'node:assert/strict';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { belongsInBackup } from '../../../src/store/backup/restored-store.js';
import { parseKey } from '../../../src/store/object-store.js';
import { afterPut } from '../../../src/store/record.js';
import { commonUntil } from '../../../src/store/replication/contact-notes.js';
import { sideHistory, whyMissing } from '../../../src/store/replication/missing-objects.js';
import { planOmissions, type OfferedObject } from '../../../src/store/replication/set-aside.js';
import { NO_STAMP, StampClock, stampMs, type Stamp } from '../../../src/store/stamp.js';

const at = (ms: number, peer = 'a') => new StampClock(peer, () => ms).next();
const policies = createKindPolicies({ all: () => [] });

/** An object in doubt that the returning peer created. Its key is also its uid. */
function offered(key: string, owner?: string, birth = at(1)): OfferedObject {
  const { group, resource, namespace, name } = parseKey(key);
  const policy = policies.policyOf(group, resource);
  const ownerReferences = owner ? [{ apiVersion: '', kind: '', name: '', uid: owner, controller: true }] : [];
  const record = afterPut(
    undefined,
    key,
    { metadata: { namespace, name, uid: key, ownerReferences } },
    1,
    birth,
    policy,
  );
  return { record, ours: undefined, policy, isInDoubt: true, wasShared: false };
}

describe('an object that one side of a merge lacks', () => {
  const checkpoint = { upTo: at(100), peers: ['a', 'b'] };
  const side = sideHistory({ upTo: at(300), checkpoint }, [[7, at(200), at(400)]], ['a', 'b', 'outsider']);
  for (const [title, birth, changed, tombstones, reason] of [
    ['created after the watermark', at(350), at(350), true, 'new'],
    ['applied, and of a kind without tombstones', at(350), at(350), false, 'deleted'],
    ['in the version vector', at(250), at(350), true, 'deleted'],
    ['before the checkpoint', at(50, 'b'), at(60, 'b'), true, 'deleted'],
    ['of a peer that took no part in the checkpoint', at(50, 'outsider'), at(60), true, 'unknown'],
    ['of a term that the vector has dropped', at(150), at(150), true, 'unknown'],
    ['created on the other side', at(250, 'b'), at(250, 'b'), true, 'unknown'],
    ['changed on the other side', at(50), at(250, 'b'), true, 'unknown'],
  ] as const) {
    it(`is ${reason} if it is ${title}`, () => {
      const { record } = offered('/configmaps/n/x', undefined, birth);
      const parts = { metadata: birth, spec: changed, status: at(999, 'b') };
      assert.equal(whyMissing({ ...record, parts }, side, { tombstones }), reason);
    });
  }

  it('was common until the last meeting with any of those who are there, less what may have been under way', () => {
    const contacts = { a: at(20_000), b: at(60_000), c: at(90_000) } as Record<string, Stamp>;
    assert.equal(stampMs(commonUntil(contacts, ['a', 'b'])), 55_000);
    assert.equal(commonUntil(contacts, ['x']), NO_STAMP);
    assert.equal(commonUntil({}, []), NO_STAMP);
  });
});

describe('objects in doubt', () => {
  const omitted = (objects: OfferedObject[], room = { values: 9, bytes: 1e6 }, recorded?: string) =>
    planOmissions(objects, { ...room, has: (key) => key === recorded }).map(({ record }) => record.key);
  const [DEPLOYMENT, SET, POD, CLAIM] = [
    'apps/deployments/n/x',
    'apps/replicasets/n/x',
    '/pods/n/x',
    '/persistentvolumeclaims/n/x',
  ];
  const workload = [offered(DEPLOYMENT), offered(SET, DEPLOYMENT), offered(POD, SET)];

  it('are left out, except what their controllers made', () => assert.deepEqual(omitted(workload), [DEPLOYMENT]));

  it('are merged if the garbage collector would otherwise delete a claim', () => {
    assert.deepEqual(omitted([...workload, offered(CLAIM, POD)]), []);
    assert.deepEqual(omitted([...workload.map((one) => ({ ...one, wasShared: true })), offered(CLAIM, POD)]), []);
    assert.deepEqual(omitted([{ ...offered('/namespaces//n'), wasShared: true }, offered(CLAIM)]), []);
  });

  it('are merged if a new object could not take their place', () => {
    const keys = [
      CLAIM,
      '/persistentvolumes//x',
      '/namespaces//m',
      '/nodes//x',
      '/serviceaccounts/n/default',
      'internal.skein.dev/revokedpeers//x',
    ];
    for (const key of keys) assert.deepEqual(omitted([offered(key)]), []);
  });

  it('are merged in kube-system if they may be new', () => {
    const [record, token] = ['/configmaps/kube-system/manifest', '/secrets/kube-system/token'];
    assert.deepEqual(omitted([offered(record), { ...offered(token), wasShared: true }]), [token]);
  });

  it('are merged in a namespace to which the peer brings a claim', () => {
    const keys = ['/secrets/n/password', '/secrets/other/password'];
    const beside = (claim: Partial<OfferedObject>) =>
      omitted([...keys.map((key) => offered(key)), { ...offered(CLAIM), ...claim }]);
    for (const isInDoubt of [true, false]) assert.deepEqual(beside({ isInDoubt }), ['/secrets/other/password']);
    assert.deepEqual(beside({ wasShared: true }), [...keys, CLAIM]);
  });

  it('need no room if an earlier merge has saved them', () => {
    const objects = [offered('/secrets/n/a'), offered('/secrets/n/b')];
    assert.deepEqual(omitted(objects, { values: 0, bytes: 0 }, '/secrets/n/b'), ['/secrets/n/b']);
    assert.equal(omitted(objects, { values: 1, bytes: 1e6 }, '/secrets/n/a').length, 2);
  });

  it('are not reported by a backup, which lacks them', () => {
    const isSaved = (name: string) => belongsInBackup(offered(`/configmaps/kube-system/${name}`).record);
    assert.deepEqual(['skein-set-aside', 'other'].map(isSaved), [false, true]);
  });

  it('are merged if there is no room to save them', () => {
    const objects = [offered('/secrets/n/a'), offered('/secrets/n/b')];
    assert.deepEqual(omitted(objects, { values: 1, bytes: 1e6 }), ['/secrets/n/a']);
    assert.deepEqual(omitted(objects, { values: 9, bytes: 10 }), []);
  });
});
