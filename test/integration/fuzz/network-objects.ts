/** Services, EndpointSlices, Pods, Nodes and NetworkPolicies as a store might hold them: well-typed, and otherwise anything. */
import * as fc from 'fast-check';
import { SOURCE_RANGES_ANNOTATION } from '../../../src/api/source-ranges.js';

/** In every text that tries to become a line or an argument of its own. */
export const MARKER = 'INJECTED';

const mostly = <T>(usual: fc.Arbitrary<T>, extreme: fc.Arbitrary<T>) =>
  fc.oneof({ arbitrary: usual, weight: 5 }, { arbitrary: extreme, weight: 1 });
const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 });
const few = <T>(value: fc.Arbitrary<T>, maxLength = 3) => fc.array(value, { maxLength });
const spoiled = (text: fc.Arbitrary<string>) =>
  fc
    .tuple(text, fc.constantFrom('\n', '\r\n', ' ', '" ', '\\" ', '; ', ' } ', '#', '\0', '%', '/', '\u2028'))
    .map(([good, separator]) => `${good}${separator}${MARKER}`);
const hostile = (good: fc.Arbitrary<string>, ...odd: string[]) =>
  mostly(good, fc.oneof(spoiled(good), fc.constantFrom('', ' ', '-F', 'x'.repeat(5_000), ...odd)));

const byte = fc.integer({ min: 1, max: 6 });
const within = (four: string, six: string) =>
  fc.oneof(
    byte.map((n) => four + n),
    byte.map((n) => six + n),
  );
const ODD_IPS = [
  '10.96.7.030',
  '0x7f.1',
  '1',
  '0.0.0.0',
  '127.0.0.1',
  '169.254.0.1',
  '224.0.0.1',
  '255.255.255.255',
  '::',
  '::1',
  '::ffff:10.96.0.1',
  '::1.2.3.4',
  'FD00:0::01',
  'fe80::1%lo',
];
const podIp = hostile(within('10.244.1.', 'fd00:0:0:1::'), ...ODD_IPS);
const outsideIp = hostile(
  fc.oneof(within('192.0.2.', '2001:db8::'), within('10.96.0.', 'fd00:0:0:ffff::')),
  ...ODD_IPS,
);
const cidr = hostile(
  fc.oneof(fc.tuple(fc.ipV4(), fc.nat(32)), fc.tuple(fc.ipV6(), fc.nat(128))).map((parts) => parts.join('/')),
  '192.0.2.0/33',
  '010.0.0.0/8',
  '0.0.0.0/0',
  '::/0',
  '::/80',
  '::fffe:0:0/96',
  '10.0.0.0/-1',
  '10.0.0.0',
  '10.0.0.0/8/8',
);
const port = mostly(
  fc.constantFrom(53, 80, 443, 6443, 30_080),
  fc.constantFrom(0, -1, 1, 65_535, 65_536, 2 ** 31 - 1, 1.5),
);
const protocol = optional(hostile(fc.constantFrom('TCP', 'UDP'), 'tcp', 'ICMP'));
const portName = hostile(fc.constantFrom('', 'http', 'dns'));
const namespace = fc.constantFrom('a', 'b');
const nodeName = fc.constantFrom('here', 'there');
const policyName = optional(fc.constantFrom('Local', 'Cluster'));
const labels = fc.record({ app: hostile(fc.constantFrom('web', 'db')) });
const selector = fc.oneof(fc.constant({}), fc.record({ matchLabels: labels }));

export const service = fc.record({
  metadata: fc.record({
    namespace,
    annotations: fc.oneof(
      fc.constant({}),
      fc.record({ [SOURCE_RANGES_ANNOTATION]: few(cidr).map((all) => all.join()) }),
    ),
  }),
  spec: fc.record({
    type: fc.constantFrom('ClusterIP', 'NodePort', 'LoadBalancer'),
    clusterIP: hostile(
      fc.integer({ min: 10, max: 250 }).map((n) => `10.96.0.${n}`),
      'None',
      ...ODD_IPS,
    ),
    clusterIPs: few(hostile(fc.integer({ min: 10, max: 250 }).map((n) => `fd00:0:0:ffff::${n}`)), 1),
    ports: few(fc.record({ name: portName, port, protocol, nodePort: optional(port) }), 4),
    externalIPs: few(outsideIp),
    loadBalancerSourceRanges: few(cidr),
    externalTrafficPolicy: policyName,
    internalTrafficPolicy: policyName,
    healthCheckNodePort: optional(port),
    sessionAffinity: fc.constantFrom('None', 'ClientIP'),
    sessionAffinityConfig: fc.record({ clientIP: fc.record({ timeoutSeconds: port }) }),
  }),
  status: fc.record({ loadBalancer: fc.record({ ingress: few(fc.record({ ip: optional(outsideIp) })) }) }),
});

export const slice = fc.record({
  addressType: fc.constantFrom('IPv4', 'IPv4', 'IPv6', 'FQDN'),
  ports: few(fc.record({ name: portName, port: optional(port), protocol }), 6),
  endpoints: few(
    fc.record({
      addresses: few(podIp, 2),
      nodeName,
      conditions: fc.record({ ready: optional(fc.boolean()), terminating: fc.boolean() }),
    }),
    6,
  ),
});

const domain = hostile(fc.constantFrom('example.org', 'db'));
export const pod = fc.record({
  metadata: fc.record({ namespace, labels }),
  spec: fc.record({
    nodeName,
    hostname: optional(domain),
    subdomain: optional(domain),
    hostAliases: few(fc.record({ ip: outsideIp, hostnames: few(domain) })),
    dnsConfig: fc.record({
      nameservers: few(outsideIp),
      searches: few(domain),
      options: few(fc.record({ name: hostile(fc.constant('ndots')), value: optional(hostile(fc.constant('2'))) })),
    }),
    containers: few(
      fc.record({
        ports: few(
          fc.record({
            name: portName,
            containerPort: port,
            hostPort: optional(port),
            hostIP: optional(outsideIp),
            protocol,
          }),
        ),
      }),
      2,
    ),
  }),
  status: fc.record({ podIP: podIp, podIPs: few(fc.record({ ip: podIp }), 2) }),
});

const podCidr = hostile(
  fc.integer({ min: 1, max: 30 }).map((n) => `10.244.${n}.0/24`),
  '0.0.0.0/0',
  '192.0.2.0/24',
  '10.244.0.0/16',
  '10.244.9.9/32',
  'fd00::/64',
);
export const node = fc.record({
  spec: fc.record({
    podCIDR: podCidr,
    podCIDRs: few(
      hostile(
        byte.map((n) => `fd00:0:0:${n}::/64`),
        '::/0',
        'fd00::1/128',
      ),
      1,
    ),
  }),
  status: fc.record({
    addresses: few(
      fc.record({
        type: fc.constant('InternalIP'),
        address: hostile(fc.oneof(outsideIp, within('198.51.100.', '2001:db8::')), '192.0.2.255', '192.0.2.0'),
      }),
      2,
    ),
  }),
});

const peers = few(
  fc.oneof(
    fc.record({ ipBlock: fc.record({ cidr, except: few(cidr) }) }),
    fc.record({ podSelector: optional(selector), namespaceSelector: optional(selector) }),
  ),
);
const policyPorts = few(fc.record({ protocol, port: optional(fc.oneof(port, portName)), endPort: optional(port) }));
export const policy = fc.record({
  metadata: fc.record({ namespace }),
  spec: fc.record({
    podSelector: selector,
    ingress: few(fc.record({ from: peers, ports: policyPorts })),
    egress: few(fc.record({ to: peers, ports: policyPorts })),
  }),
});

/** The same objects for the same seed, as they come out of JSON, named `o0`, `o1`, … */
export async function sample<T>(objects: fc.Arbitrary<object>, seed: number, numRuns: number): Promise<T[]> {
  return (await fc.sample(objects, { seed, numRuns })).map((made, i) => {
    const object = JSON.parse(JSON.stringify(made)) as { metadata?: object };
    return { ...object, metadata: { ...object.metadata, name: `o${i}`, uid: `u${i}` } } as T;
  });
}
