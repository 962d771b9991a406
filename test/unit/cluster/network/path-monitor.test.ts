import assert from 'node:assert/strict';
import { NODES } from '../../../../src/api/resource.js';
import { BROKEN_MS, PathMonitor, SETTLE_MS } from '../../../../src/cluster/network/path-monitor.js';
import { unavailableNodes } from '../../../../src/cluster/network/unavailable-nodes.js';
import type { PathStatus } from '../../../../src/node/network/paths/status.js';
import type { Member } from '../../../../src/p2p/membership-view.js';
import { harness, type Harness } from '../../control/controllers/harness.js';

describe('the nodes that count as without a network', () => {
  /** Nodes in the order of their joining, each with those that it does not reach. */
  const marked = (reports: Record<string, string>) => {
    const nodes = Object.entries(reports).map(([name, others], i) => ({
      name,
      created: `${i}`,
      unreachable: others.split(''),
    }));
    return [...unavailableNodes(nodes).keys()].toSorted().join('');
  };

  it('are the ones at fault, not those that fail to reach them', () => {
    assert.equal(marked({ a: '', b: '', c: '' }), '');
    assert.equal(marked({ a: 'bc', b: 'a', c: 'a' }), 'a');
    assert.equal(marked({ a: '', b: 'a', c: 'a' }), 'a');
  });

  it('are the smaller or newer side, so that those that remain reach each other', () => {
    assert.equal(marked({ b: 'a', a: 'b' }), 'a');
    assert.equal(marked({ a: 'bc', b: 'ac', c: 'ab' }), 'bc');
    assert.equal(marked({ a: 'cde', b: 'cde', c: '', d: '', e: '' }), 'ab');
  });

  it('ignore reports about nodes that are not live, and about the reporter itself', () => {
    assert.equal(marked({ a: 'ax', b: 'x' }), '');
  });
});

describe('the condition NetworkUnavailable', () => {
  const NAMES = ['a', 'b', 'c'];
  let h: Harness;
  let broken: string | undefined;
  let dead: string | undefined;
  let lacking: string | undefined;
  let events: string[];
  let changed: () => void;
  const HELD_MS = BROKEN_MS + SETTLE_MS + 2_000;
  const conditions = () =>
    h.client
      .all(NODES)
      .map(({ status }) => status?.conditions?.find(({ type }) => type === 'NetworkUnavailable')?.status);
  const pass = async (ms: number) => {
    changed();
    await h.clock.advance(0);
    await h.clock.advance(ms);
  };

  beforeEach(async () => {
    h = harness();
    [broken, dead, lacking, events] = [undefined, undefined, undefined, []];
    const listeners = new Set<() => void>();
    const onChange = (listener: () => void) => (listeners.add(listener), () => void listeners.delete(listener));
    changed = () => listeners.forEach((listener) => listener());
    const published = new Map<string, unknown>();
    const members = () =>
      NAMES.map((name) => ({
        name,
        liveness: name === dead ? 'dead' : 'alive',
        attributes: { paths: published.get(name) },
      }));
    const monitors = NAMES.map((name) => {
      h.client.seed(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
      const paths = (): PathStatus[] =>
        NAMES.filter((node) => node !== name).map((node) => {
          const reachable = broken !== name && broken !== node;
          const path = lacking === name || lacking === node ? 'none' : 'direct';
          return { node, path, encrypted: false, sameLink: true, reachable, reason: 'open a port' };
        });
      return new PathMonitor(
        {
          ...h,
          nodes: h.informers.of(NODES),
          view: {
            paths,
            onPathChange: onChange,
            get lacksEncryption() {
              return lacking === name;
            },
          },
          membership: { members: () => members() as unknown as Member[], onChange },
          publish: (summary) => (published.set(name, summary), changed()),
          nodeEvent: (type, reason, message) => events.push(`${name} ${type} ${reason}: ${message}`),
        },
        name,
      );
    });
    await h.run(...monitors);
  });
  afterEach(() => h.stop());

  it('is set at once on a newer node that lacks WireGuard', async () => {
    lacking = broken = 'b';
    await pass(0);
    assert.deepEqual(conditions(), [undefined, 'True', undefined]);
    await pass(HELD_MS);
    assert.deepEqual(conditions(), [undefined, 'True', undefined]);
  });

  it('leaves the pods with a first node that lacks WireGuard, until the others outnumber it', async () => {
    [lacking, broken, dead] = ['a', 'a', 'c'];
    await pass(HELD_MS);
    assert.deepEqual(conditions().slice(0, 2), [undefined, 'True']);
    dead = undefined;
    await pass(HELD_MS);
    assert.deepEqual(conditions().slice(0, 2), ['True', 'False']);
  });

  it('is set on the broken node alone, with one Event, and cleared when traffic passes again', async () => {
    broken = 'a';
    await pass(HELD_MS);
    assert.deepEqual(conditions(), ['True', undefined, undefined]);
    assert.deepEqual(events, [
      'a Warning NetworkUnavailable: no pod traffic passes between this node and b, c: open a port',
    ]);
    assert.equal(h.client.all(NODES)[0]?.status?.conditions?.length, 2);
    broken = undefined;
    await pass(1_000);
    assert.deepEqual(conditions(), ['False', undefined, undefined]);
    assert.equal(events.length, 2);
  });

  it('is not set for a short outage, nor because a machine is down', async () => {
    broken = 'a';
    await pass(BROKEN_MS + 1_000);
    broken = undefined;
    await pass(HELD_MS);
    broken = dead = 'c';
    await pass(HELD_MS);
    assert.deepEqual(conditions().slice(0, 2), [undefined, undefined]);
  });
});
