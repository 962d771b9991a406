import assert from 'node:assert/strict';
import { LAN_ANNOTATION, LAN_NETWORKS_ANNOTATION, ZONE_LABEL } from '../../../../src/api/skein/node-lans.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { requireNetwork } from '../../../../src/base/ip-address.js';
import { planLan } from '../../../../src/cluster/network/lan-plan.js';

const LAN = '192.168.1.0/24';

/** Nodes are as old as their names are early. */
const node = (
  name: string,
  { link, zone = link, lan = LAN }: { link?: string; zone?: string; lan?: string } = {},
): Node => ({
  metadata: {
    name,
    uid: '0123abcd-0000',
    creationTimestamp: name,
    labels: zone === undefined ? {} : { [ZONE_LABEL]: zone },
    annotations: link === undefined ? {} : { [LAN_ANNOTATION]: link, [LAN_NETWORKS_ANNOTATION]: lan },
  },
});

function plan(self: Node, neighbours: Node[], distant = [node('z')]) {
  const patch = planLan({ self, neighbours, distant, networks: [requireNetwork(LAN)] });
  return patch && [patch.annotations[LAN_ANNOTATION], patch.labels[ZONE_LABEL]];
}

describe('the link and zone of a node', () => {
  it('are not set in a cluster on one link', () => {
    assert.equal(plan(node('a'), [node('b')], []), undefined);
  });

  it('are named after the oldest node of the link, and stay when that one has left', () => {
    assert.deepEqual(plan(node('a'), [node('b')]), ['link-a', 'link-a']);
    assert.deepEqual(plan(node('b'), [node('a')]), ['link-a', 'link-a']);
    assert.equal(plan(node('b', { link: 'link-a' }), [], []), undefined);
    assert.deepEqual(plan(node('c'), [node('b', { link: 'link-a' })]), ['link-a', 'link-a']);
  });

  it('keep a zone that somebody chose, and pass it on to neighbours without one', () => {
    assert.deepEqual(plan(node('b', { zone: 'attic' }), [node('a', { zone: 'cellar' })]), ['link-a', 'attic']);
    assert.deepEqual(plan(node('b'), [node('a', { zone: 'cellar' })]), ['link-a', 'cellar']);
  });

  it('become one when two names turn out to be the same link', () => {
    const [a, b] = [node('a', { link: 'link-a' }), node('b', { link: 'link-b' })];
    assert.equal(plan(a, [b]), undefined);
    assert.deepEqual(plan(b, [a]), ['link-a', 'link-a']);
  });

  it('are new for a machine that moved to another network', () => {
    const moved = node('a', { link: 'link-a', lan: '10.0.0.0/24' });
    assert.deepEqual(plan(moved, [], [node('b', { link: 'link-a' })]), ['link-a-2', 'link-a-2']);
  });

  it('are valid label values, whatever names and annotations say', () => {
    assert.deepEqual(plan(node('a'.repeat(200)), []), ['link-0123abcd', 'link-0123abcd']);
    const hostile = { metadata: { ...node('a').metadata, annotations: { [LAN_ANNOTATION]: 'no label!' } } };
    assert.deepEqual(plan(node('b'), [hostile]), ['link-a', 'link-a']);
  });
});
