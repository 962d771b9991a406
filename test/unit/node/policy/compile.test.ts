import assert from 'node:assert/strict';
import { requireAddress } from '../../../../src/base/ip-address.js';
import * as fc from 'fast-check';
import type { Stored } from '../../../../src/api/object.js';
import type { Namespace, Pod } from '../../../../src/api/types/core-v1.js';
import { PolicyCompiler } from '../../../../src/node/policy/compiler.js';
import { PodDirectory } from '../../../../src/node/policy/pod-directory.js';
import { ALL_CASES, PORT_NAMES } from '../../../integration/policy/cases.js';
import { clusters, NODES, packetsOf } from './arbitraries.js';
import { passes } from './interpreter.js';
import { allowed, type Cluster } from './reference.js';
import { stored } from '../../../support/stored.js';

/** A node's view of one cluster after another. */
class View {
  private readonly compiler = new PolicyCompiler();
  private readonly directory = new PodDirectory();
  private shown = new Set<string>();

  constructor(private readonly node: string) {}

  table({ policies, namespaces, pods }: Cluster) {
    const uids = new Set(pods.map(({ metadata }) => metadata.uid ?? ''));
    for (const uid of this.shown) if (!uids.has(uid)) this.directory.remove(uid);
    for (const pod of pods) this.directory.upsert(pod);
    this.shown = uids;
    return this.compiler.compile({
      node: this.node,
      policies,
      namespaces,
      pods: this.directory,
      nodeAddresses: ['192.0.2.1', '192.0.2.2'].map(requireAddress),
    });
  }
}

describe('NetworkPolicies as a table', () => {
  it('lets through what the documentation of NetworkPolicies says, and nothing else', async function () {
    this.timeout(120_000);
    await fc.assert(
      fc.property(clusters, fc.constantFrom(...NODES), (cluster, node) => {
        const table = new View(node).table(cluster);
        for (const packet of packetsOf(cluster)) {
          assert.equal(passes(table, packet), allowed(cluster, node, packet), JSON.stringify(packet));
        }
      }),
      { numRuns: 150, seed: -370064741 },
    );
  });

  it('is the same after changes as for who sees all at once', async () => {
    const changed = fc
      .record({
        before: clusters,
        after: clusters,
        keeps: fc.record({ policies: fc.boolean(), pods: fc.nat({ max: 6 }) }),
      })
      .map(({ before, after, keeps }) => {
        const pods = [...before.pods.slice(0, keeps.pods), ...after.pods.slice(keeps.pods, 5)];
        return [before, { ...after, pods, policies: keeps.policies ? before.policies : after.policies }] as const;
      });
    await fc.assert(
      fc.property(changed, fc.constantFrom(...NODES), ([before, after], node) => {
        const view = new View(node);
        view.table(before);
        assert.deepEqual(view.table(after), new View(node).table(after));
      }),
      { numRuns: 300 },
    );
  });

  const names = ['x', 'y', 'z'].flatMap((ns) => ['a', 'b', 'c'].map((pod) => ({ ns, pod })));
  const addressesOf = (name: string) => {
    const number = names.findIndex(({ ns, pod }) => `${ns}/${pod}` === name) + 2;
    return [`10.244.1.${number}`, `fd00::${number}`];
  };
  for (const { what, policies, labels = {}, allows } of ALL_CASES) {
    it(`has the truth of: ${what}`, () => {
      const cluster: Cluster = {
        policies: policies(addressesOf),
        namespaces: ['x', 'y', 'z'].map((ns) =>
          stored<Namespace>({ metadata: { name: ns, labels: { ns, ...labels[ns] } } }),
        ),
        pods: names.map(({ ns, pod }): Stored<Pod> => {
          const name = `${ns}/${pod}`;
          const ports = Object.entries(PORT_NAMES).map(([port, own]) => ({ name: own, containerPort: Number(port) }));
          return stored<Pod>({
            metadata: { name: pod, namespace: ns, uid: name, labels: { pod, ...labels[name] } },
            spec: { nodeName: pod === 'a' ? 'n1' : 'n2', containers: [{ name: 'c', ports }] },
            status: { podIPs: addressesOf(name).map((ip) => ({ ip })) },
          });
        }),
      };
      const tables = NODES.map((node) => new View(node).table(cluster));
      for (const from of names) {
        for (const to of names.filter((one) => one !== from)) {
          for (const protocol of ['TCP', 'UDP'] as const) {
            for (const port of [80, 81]) {
              const expected = allows({ from, to, protocol, port });
              for (const family of [0, 1]) {
                const at = (end: typeof from) => addressesOf(`${end.ns}/${end.pod}`)[family] ?? '';
                const packet = { from: at(from), to: at(to), protocol, port };
                const told = JSON.stringify({ from, to, protocol, port });
                assert.equal(
                  tables.every((table) => passes(table, packet)),
                  expected,
                  told,
                );
                // Who wrote the expectations of the test above read the documentation in the same way.
                assert.equal(
                  NODES.every((node) => allowed(cluster, node, packet)),
                  expected,
                  told,
                );
              }
            }
          }
        }
      }
    });
  }
});
