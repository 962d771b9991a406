/** The table of what a merge must not mix, on the real kinds. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../../src/api/object.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { IDENTITIES, identityOf } from '../../../src/cluster/identities.js';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { mergeIncarnations } from '../../../src/store/crdt/incarnations.js';
import { afterPut, deepFreeze, type ObjectRecord } from '../../../src/store/record.js';
import { NO_STAMP, type Stamp } from '../../../src/store/stamp.js';

const registry = KindRegistry.load();
const policies = createKindPolicies(registry);
const at = (ms: number, peer: string): Stamp => (ms.toString(16).padStart(12, '0') + '0000' + peer.repeat(16)) as Stamp;

type Body = Readonly<Record<string, unknown>> & { readonly metadata?: object };
const nested = (path: string, value: unknown): Body =>
  path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value) as Body;

/** The leading side wrote `ours`; the other side created its object earlier and wrote it later, which would win any tie. */
function merge(kind: string, ours: Body, theirs: Body, base?: Body) {
  const [group = '', resource = ''] = kind.split('/');
  const policy = policies.policyOf(group, resource);
  const put = (before: ObjectRecord | undefined, ms: number, peer: string, body: Body) => {
    const metadata = { name: 'x', uid: base ? 'one' : peer, labels: { [peer]: '' }, ...body.metadata };
    return afterPut(before, `${kind}/d/x`, deepFreeze({ ...body, metadata } as KubeObject), ms, at(ms, peer), policy);
  };
  const before = base && put(undefined, 1, 'c', base);
  const sides = {
    ours: put(before, 30, 'a', ours),
    theirs: put(put(before, 20, 'b', base ?? {}), 40, 'b', theirs),
    since: at(10, '0'),
  };
  const meeting = {
    leading: 'ours',
    isShared: { ours: sides.ours.birth <= sides.since, theirs: sides.theirs.birth <= sides.since },
    collected: { ours: NO_STAMP, theirs: NO_STAMP },
  } as const;
  const { record, conflicts } = mergeIncarnations(sides, policy, at(90, 'e'), meeting);
  const survivor = record === sides.ours ? 'ours' : record === sides.theirs ? 'theirs' : 'both';
  return { survivor, value: record.value as KubeObject, paths: conflicts.map(({ path }) => path) };
}

describe('what a merge must not mix', () => {
  const rules = Object.entries(IDENTITIES).flatMap(([kind, rule]) => (rule ? [[kind, rule] as const] : []));

  it('has a row for every built-in kind that is stored, and for no other', () => {
    const stored = registry.all().filter(({ verbs }) => verbs.includes('watch'));
    const kinds = new Set(stored.map(({ group, resource }) => `${group}/${resource}`));
    const listed = Object.keys(IDENTITIES).filter((kind) => !kind.startsWith('snapshot.storage.k8s.io/'));
    assert.deepEqual(listed.toSorted(), [...kinds].toSorted());
  });

  it('keeps one of two objects whole, or merges them under the uid that the row says', () => {
    const expected = {
      whole: ['ours', 'a', ['a']],
      owner: ['both', 'a', ['a', 'b']],
      merged: ['both', 'b', ['a', 'b']],
    };
    for (const [kind, { createdTwice }] of rules) {
      const { survivor, value } = merge(kind, {}, {});
      const labels = Object.keys(value.metadata.labels ?? {}).toSorted();
      assert.deepEqual([survivor, value.metadata.uid, labels], expected[createdTwice], kind);
    }
  });

  it('keeps one whole when they conflict in an immutable field, and reports the field', () => {
    for (const [kind, { exclusive, bindings }] of rules) {
      for (const path of [...exclusive, ...bindings].filter((one) => !one.startsWith('status.'))) {
        const { survivor, paths } = merge(kind, nested(path, 'one'), nested(path, 'two'));
        assert.equal(survivor, 'ours', `${kind} ${path}`);
        assert.ok(paths.includes(path) && paths.includes('metadata.uid'), `${kind}: ${paths.join()}`);
      }
    }
  });

  it('keeps one version whole when both sides bound one object differently', () => {
    for (const [kind, { bindings }] of rules) {
      for (const path of bindings) {
        assert.equal(merge(kind, nested(path, 'one'), nested(path, 'two'), {}).survivor, 'ours', `${kind} ${path}`);
      }
    }
  });

  it('merges a binding that only one side changed', () => {
    const [old, changed] = ['old', 'new'].map((uid) => nested('spec.claimRef.uid', uid)) as [Body, Body];
    const { survivor, value } = merge('/persistentvolumes', old, changed, old);
    assert.deepEqual([survivor, value['spec' as keyof KubeObject]], ['both', changed['spec']]);
  });

  it('never changes the data of an immutable ConfigMap or Secret', () => {
    for (const kind of ['/configmaps', '/secrets']) {
      const base = { data: { a: '1' } };
      assert.equal(merge(kind, { data: { a: '2' } }, { ...base, immutable: true }, base).survivor, 'theirs');
      assert.equal(merge(kind, { ...base, immutable: true }, { data: { b: '2' } }).survivor, 'ours');
      assert.equal(merge(kind, { ...base, immutable: true }, { ...base, immutable: true }).survivor, 'both');
    }
  });

  it('keeps a dependent with the owner that survives', () => {
    const owned = (uid: string) => ({ metadata: { ownerReferences: [{ kind: 'Cluster', name: 'db', uid }] } });
    assert.equal(merge('example.com/clusters', {}, {}).value.metadata.uid, 'a');
    assert.deepEqual(
      merge('/secrets', owned('a'), owned('b')).value.metadata.ownerReferences?.map(({ uid }) => uid),
      ['a'],
    );
  });

  it('does not pass the deletion of one incarnation on to another', () => {
    const { survivor, paths } = merge('/namespaces', { metadata: { deletionTimestamp: 'now' } }, {});
    assert.equal(survivor, 'theirs');
    assert.ok(paths.includes('metadata.deletionTimestamp'));
  });

  it('leaves the store’s own records alone', () => {
    assert.equal(identityOf('internal.skein.dev/watermarks'), undefined);
  });
});
