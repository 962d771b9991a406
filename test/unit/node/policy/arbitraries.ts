/** Small random clusters: few names and labels, so that selectors meet pods. */
import * as fc from 'fast-check';
import type { LabelSelector, Stored } from '../../../../src/api/object.js';
import type { ContainerPort, Namespace, Pod } from '../../../../src/api/types/core-v1.js';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '../../../../src/api/types/networking-v1.js';
import type { Cluster, Packet } from './reference.js';
import { stored } from '../../../support/stored.js';

export const NODES = ['n1', 'n2'];
const NAMESPACES = ['x', 'y', 'z'];
const PORTS = [53, 80, 81, 443];
const PROTOCOLS = ['TCP', 'UDP', 'SCTP'] as const;
const OUTSIDE = ['192.0.2.7', '198.51.100.7', '2001:db8::7'];
const BLOCKS = ['0.0.0.0/0', '::/0', '10.244.0.0/16', '10.244.1.0/30', '192.0.2.99/24', 'fd00::/16', '2001:db8::/32'];

const labels = fc.dictionary(fc.constantFrom('app', 'tier'), fc.constantFrom('a', 'b'), { maxKeys: 2 });
const selector: fc.Arbitrary<LabelSelector> = fc.oneof(
  fc.constant({}),
  labels.map((matchLabels) => ({ matchLabels })),
  fc
    .record({
      key: fc.constantFrom('app', 'tier'),
      operator: fc.constantFrom('In', 'NotIn', 'Exists', 'DoesNotExist'),
    })
    .map(({ key, operator }) => ({
      matchExpressions: [{ key, operator, ...(operator.endsWith('In') ? { values: ['a'] } : {}) }],
    })),
);

const port: fc.Arbitrary<NetworkPolicyPort> = fc.oneof(
  fc.record({ protocol: fc.constantFrom(...PROTOCOLS) }),
  fc.record({
    protocol: fc.constantFrom(...PROTOCOLS),
    port: fc.constantFrom<number | string>(...PORTS, 'web', 'dns'),
  }),
  fc.constantFrom({ port: 80, endPort: 81 }, { port: 60, endPort: 80 }, { port: 1, endPort: 65535 }),
);

const ipBlock = fc.record({
  cidr: fc.constantFrom(...BLOCKS),
  except: fc.uniqueArray(fc.constantFrom(...BLOCKS), { maxLength: 2 }),
});
const peer: fc.Arbitrary<NetworkPolicyPeer> = fc.oneof(
  selector.map((podSelector) => ({ podSelector })),
  selector.map((namespaceSelector) => ({ namespaceSelector })),
  fc.record({ podSelector: selector, namespaceSelector: selector }),
  ipBlock.map((block) => ({
    ipBlock: { ...block, except: block.except.filter((one) => one.includes(':') === block.cidr.includes(':')) },
  })),
);

const few = <T>(one: fc.Arbitrary<T>) => fc.array(one, { maxLength: 2 });

const policy = (index: number): fc.Arbitrary<Stored<NetworkPolicy>> =>
  fc
    .record({
      namespace: fc.constantFrom(...NAMESPACES),
      podSelector: selector,
      ingress: few(fc.record({ from: few(peer), ports: few(port) })),
      egress: few(fc.record({ to: few(peer), ports: few(port) })),
      policyTypes: fc.constantFrom<('Ingress' | 'Egress')[]>(['Ingress'], ['Egress'], ['Ingress', 'Egress']),
    })
    .map(({ namespace, ...spec }) =>
      stored<NetworkPolicy>({ metadata: { name: `p${index}`, namespace, uid: `policy-${index}` }, spec }),
    );

const pod = (index: number): fc.Arbitrary<Stored<Pod>> =>
  fc
    .record({
      namespace: fc.constantFrom(...NAMESPACES),
      nodeName: fc.constantFrom(...NODES),
      labels,
      hostNetwork: fc.constantFrom(false, false, false, true),
      ports: fc.constantFrom<ContainerPort[]>(
        [],
        [{ name: 'web', containerPort: 80 }],
        [
          { name: 'web', containerPort: 81 },
          { name: 'dns', containerPort: 53, protocol: 'UDP' },
        ],
      ),
    })
    .map(({ namespace, nodeName, labels: own, hostNetwork, ports }) =>
      stored<Pod>({
        metadata: { name: `pod${index}`, namespace, uid: `pod-${index}`, labels: own },
        spec: { nodeName, hostNetwork, containers: [{ name: 'c', ports }] },
        status: { podIPs: [{ ip: `10.244.1.${index + 2}` }, { ip: `fd00::${index + 2}` }] },
      }),
    );

const each = <T>(count: number, one: (index: number) => fc.Arbitrary<T>): fc.Arbitrary<T[]> =>
  fc.tuple(...Array.from({ length: count }, (_, index) => one(index)));

export const clusters: fc.Arbitrary<Cluster> = fc.record({
  policies: fc.nat({ max: 5 }).chain((count) => each(count, policy)),
  pods: each(6, pod),
  namespaces: fc.tuple(labels, labels, labels).map((all) =>
    all.map((own, index): Stored<Namespace> => {
      const name = NAMESPACES[index] ?? '';
      return stored<Namespace>({ metadata: { name, labels: { ...own, 'kubernetes.io/metadata.name': name } } });
    }),
  ),
});

/** Every packet between pods, and to and from the outside, that can make a difference. */
export function packetsOf({ pods }: Cluster): Packet[] {
  const addresses = [...pods.flatMap(({ status }) => status?.podIPs?.map(({ ip }) => ip ?? '') ?? []), ...OUTSIDE];
  return addresses.flatMap((from) =>
    addresses
      .filter((to) => to.includes(':') === from.includes(':'))
      .flatMap((to) => PROTOCOLS.flatMap((protocol) => PORTS.map((at) => ({ from, to, protocol, port: at })))),
  );
}
