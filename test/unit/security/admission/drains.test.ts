import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import { DRAIN, drainedCondition, drainOf } from '../../../../src/api/skein/drains.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import type { AdmissionAttributes } from '../../../../src/security/admission/admission.js';
import { drainAdmission } from '../../../../src/security/admission/drains.js';
import { attributes, lookups } from './attributes.js';

const STAMPED = 'true since 1970-01-01T00:00:00.000Z';
const ADMIN = { name: 'admin', groups: ['system:masters'] };

const node = (wish?: string, { cordoned = true, isAccepted = false } = {}): Node => ({
  metadata: { name: 'a', annotations: wish === undefined ? {} : { [DRAIN]: wish } },
  spec: { unschedulable: cordoned },
  status: {
    conditions: [{ type: 'Ready', status: 'True' }, ...(isAccepted ? [{ type: 'Drained', status: 'True' }] : [])],
  },
});
const draining = (options = {}) => node(STAMPED, { isAccepted: true, ...options });

function write(next: Node, old: Node | undefined, more: Partial<AdmissionAttributes> = {}, objects = {}): Node {
  const update = old && { operation: 'UPDATE' as const, oldObject: old };
  drainAdmission.admit?.(attributes('nodes', next, { user: ADMIN, ...update, ...more }), lookups(objects));
  return next;
}
const marks = (one: Node) => [one.metadata.annotations?.[DRAIN], drainedCondition(one)?.status];
const NONE = [undefined, undefined];

describe('the admission of drains', () => {
  it('gives a wish its time, and takes back the result of the drain before', () => {
    assert.deepEqual(marks(write(node('true'), node())), [STAMPED, 'False']);
    const forced = write(node('force', { isAccepted: true }), draining());
    assert.deepEqual([drainOf(forced)?.isForced, drainOf(forced)?.reason], [true, 'Draining']);
  });

  it('needs the right to evict in all namespaces to begin or force one, but not to end one', () => {
    const user = { name: 'anna', groups: [] };
    const holding = (resource: string, bindings: string) => ({
      clusterroles: [{ metadata: { name: 'r' }, rules: [{ verbs: ['*'], apiGroups: [''], resources: [resource] }] }],
      [bindings]: [
        {
          metadata: { name: 'b', ...(bindings === 'rolebindings' && { namespace: 'own' }) },
          roleRef: { kind: 'ClusterRole', name: 'r' },
          subjects: [{ kind: 'User', name: 'anna' }],
        } as KubeObject,
      ],
    });
    for (const rights of [holding('nodes', 'clusterrolebindings'), holding('pods/eviction', 'rolebindings')]) {
      assert.throws(() => write(node('true'), node(), { user }, rights), { code: 403 });
      assert.throws(() => write(node('force'), draining(), { user }, rights), { code: 403 });
      assert.throws(() => write(draining(), node(), { user, isReinvocation: true }, rights), { code: 403 });
      assert.deepEqual(marks(write(node(undefined, { isAccepted: true }), draining(), { user }, rights)), NONE);
    }
    assert.ok(drainOf(write(node('true'), node(), { user }, holding('pods/eviction', 'clusterrolebindings'))));
  });

  it('refuses other words, and a node that is not cordoned', () => {
    for (const next of [node('false'), node(''), node('true', { cordoned: false })])
      assert.throws(() => write(next, node()), { code: 400 });
  });

  it('ends a drain with its cordon, and revives none that a merge or an earlier release has left', () => {
    assert.deepEqual(marks(write(draining({ cordoned: false }), draining())), NONE);
    assert.deepEqual(marks(write(draining(), draining({ cordoned: false }))), NONE);
    assert.equal(drainOf(node(STAMPED)), undefined);
    assert.deepEqual(marks(write(draining(), node(STAMPED), { subresource: 'status' })), NONE);
  });

  it('begins none from a saved copy of the Node, or through its status', () => {
    assert.deepEqual(marks(write(draining(), node())), NONE);
    assert.deepEqual(marks(write(draining(), undefined)), NONE);
    assert.deepEqual(marks(write(node('force', { isAccepted: true }), node(), { subresource: 'status' })), NONE);
  });

  it('lets a write of the status neither end nor force one', () => {
    for (const next of [node(), node(STAMPED), node('force'), node(STAMPED.replace('true', 'force'))])
      assert.deepEqual(marks(write(next, draining(), { subresource: 'status' })), [STAMPED, 'True']);
  });

  it('refuses one while a peer runs the release before, but not for a worker that does', () => {
    const old = (labels: object) => ({
      nodes: [{ metadata: { name: 'b', labels }, status: { nodeInfo: { kubeletVersion: 'v1.36.4+skein.0.5.0' } } }],
    });
    assert.throws(() => write(node('true'), node(), {}, old({})), /while peer b runs 0\.5\.0.*kubectl drain/);
    assert.ok(drainOf(write(node('true'), node(), {}, old({ 'skein.dev/kubelet': 'worker' }))));
  });
});
