/**
 * What Kubernetes' own tests of NetworkPolicies ask for: policies between the pods a, b and c of the namespaces x, y and z, and who then
 * reaches whom, on the TCP and UDP ports 80 and 81. Pods have the label `pod`, namespaces the label `ns`, with their names.
 */
import type { Stored } from '../../../src/api/object.js';
import type { NetworkPolicy, NetworkPolicyPort, NetworkPolicySpec } from '../../../src/api/types/networking-v1.js';
import { stored } from '../../support/stored.js';

export interface End {
  readonly ns: string;
  readonly pod: string;
}

export interface Attempt {
  readonly from: End;
  readonly to: End;
  readonly protocol: 'TCP' | 'UDP' | 'SCTP';
  readonly port: number;
}

export interface PolicyCase {
  readonly what: string;
  /** `at`: the addresses of a pod, `y/b`, one of each family that the cluster has. */
  readonly policies: (at: (pod: string) => readonly string[]) => readonly Stored<NetworkPolicy>[];
  /** Labels given to namespaces (`y`) and pods (`y/b`) once the policies are there. */
  readonly labels?: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** Pods reach themselves whatever it says. */
  readonly allows: (attempt: Attempt) => boolean;
}

export function endOf(name: string): End {
  const [ns = '', pod = ''] = name.split('/');
  return { ns, pod };
}

/** Names of the ports, by number; they are those of TCP. */
export const PORT_NAMES = { 80: 'serve-80', 81: 'serve-81' } as const;

type Spec = Partial<Omit<NetworkPolicySpec, 'policyTypes'>>;

const policy = (name: string, spec: Spec, namespace = 'x') =>
  stored<NetworkPolicy>({
    metadata: { name, namespace },
    spec: {
      podSelector: {},
      policyTypes: [...(spec.ingress ? (['Ingress'] as const) : []), ...(spec.egress ? (['Egress'] as const) : [])],
      ...spec,
    },
  });

const pod = (name: string) => ({ podSelector: { matchLabels: { pod: name } } });
const ns = (name: string) => ({ namespaceSelector: { matchLabels: { ns: name } } });
const expression = (key: string, operator: string, ...values: string[]) => ({
  matchExpressions: [{ key, operator, ...(values.length > 0 ? { values } : {}) }],
});
const only = (address: string) => `${address}/${address.includes(':') ? 128 : 32}`;
const blocks = (addresses: readonly string[]) => addresses.map((one) => ({ ipBlock: { cidr: only(one) } }));
/** All that is near, but for these. */
const allBut = (addresses: readonly string[]) =>
  addresses.map((one) => ({ ipBlock: { cidr: one.includes(':') ? 'fd00::/8' : '10.0.0.0/8', except: [only(one)] } }));
const ports = (...all: NetworkPolicyPort[]) => all;
const denyAll = policy('deny-all', { ingress: [], egress: [] });
const is = ({ ns: namespace, pod: name }: End, where: string) => `${namespace}/${name}` === where;

/** By what they are about. */
export const CASES = {
  ingress: [
    {
      what: 'nothing into a namespace',
      policies: () => [policy('deny-in', { ingress: [] })],
      allows: ({ to }) => to.ns !== 'x',
    },
    {
      what: 'nothing into or out of a namespace',
      policies: () => [denyAll],
      allows: ({ from, to }) => from.ns !== 'x' && to.ns !== 'x',
    },
    {
      what: 'everything into a namespace, beside a policy that allows nothing',
      policies: () => [policy('deny-in', { ingress: [] }), policy('all-in', { ingress: [{}] })],
      allows: () => true,
    },
    {
      what: 'everything out of a namespace, beside a policy that allows nothing',
      policies: () => [policy('deny-out', { egress: [] }), policy('all-out', { egress: [{}] })],
      allows: () => true,
    },
    {
      what: 'into one pod, from a pod of its namespace by label',
      policies: () => [policy('from-b', { ...pod('a'), ingress: [{ from: [pod('b')] }] })],
      allows: ({ from, to }) => !is(to, 'x/a') || is(from, 'x/b'),
    },
    {
      what: 'into one pod, from all namespaces',
      policies: () => [
        policy('deny-in', { ingress: [] }),
        policy('all', { ...pod('a'), ingress: [{ from: [{ namespaceSelector: {} }] }] }),
      ],
      allows: ({ to }) => to.ns !== 'x' || to.pod === 'a',
    },
    {
      what: 'only from another namespace by label',
      policies: () => [policy('from-y', { ingress: [{ from: [ns('y')] }] })],
      allows: ({ from, to }) => to.ns !== 'x' || from.ns === 'y',
    },
    {
      what: 'pods by expressions',
      policies: () => [
        policy('b', { ...pod('a'), ingress: [{ from: [{ podSelector: expression('pod', 'In', 'b') }] }] }),
        policy('labelled', { ...pod('b'), ingress: [{ from: [{ podSelector: expression('pod', 'Exists') }] }] }),
        policy('nobody', { ...pod('c'), ingress: [{ from: [{ podSelector: expression('pod', 'DoesNotExist') }] }] }),
      ],
      allows: ({ from, to }) =>
        to.ns !== 'x' || (is(to, 'x/a') && is(from, 'x/b')) || (is(to, 'x/b') && from.ns === 'x'),
    },
    {
      what: 'namespaces by expressions',
      policies: () => [
        policy('not-y', { ingress: [{ from: [{ namespaceSelector: expression('ns', 'NotIn', 'x', 'y') }] }] }),
      ],
      allows: ({ from, to }) => to.ns !== 'x' || from.ns === 'z',
    },
    {
      what: 'a pod of the own namespace or any of another',
      policies: () => [policy('or', { ingress: [{ from: [pod('b'), ns('y')] }] })],
      allows: ({ from, to }) => to.ns !== 'x' || is(from, 'x/b') || from.ns === 'y',
    },
    {
      what: 'only certain pods of certain other namespaces',
      policies: () => [
        policy('and', {
          ingress: [
            {
              from: [
                { podSelector: expression('pod', 'In', 'b', 'c'), namespaceSelector: expression('ns', 'NotIn', 'x') },
              ],
            },
          ],
        }),
      ],
      allows: ({ from, to }) => to.ns !== 'x' || (from.ns !== 'x' && from.pod !== 'a'),
    },
    {
      what: 'several rules, each with its selectors',
      policies: () => [
        policy('rules', {
          ingress: [{ from: [{ ...pod('a'), ...ns('y') }] }, { from: [{ ...pod('b'), ...ns('z') }] }],
        }),
      ],
      allows: ({ from, to }) => to.ns !== 'x' || is(from, 'y/a') || is(from, 'z/b'),
    },
  ],
  ports: [
    {
      what: 'one port from one namespace',
      policies: () => [policy('port', { ingress: [{ from: [ns('y')], ports: ports({ port: 81 }) }] })],
      allows: ({ from, to, protocol, port }) => to.ns !== 'x' || (from.ns === 'y' && protocol === 'TCP' && port === 81),
    },
    {
      what: 'several policies on the same pods',
      policies: () => [
        policy('81', { ingress: [{ from: [ns('y')], ports: ports({ port: 81 }) }] }),
        policy('80', { ingress: [{ from: [ns('z')], ports: ports({ port: 80 }, { protocol: 'UDP', port: 80 }) }] }),
      ],
      allows: ({ from, to, protocol, port }) =>
        to.ns !== 'x' || (from.ns === 'y' && protocol === 'TCP' && port === 81) || (from.ns === 'z' && port === 80),
    },
    {
      what: 'a range of ports, into and out of pods',
      policies: () => [
        policy('range', {
          ingress: [{ ports: ports({ port: 81, endPort: 90 }, { port: 85 }, { port: 1, endPort: 79 }) }],
        }),
        policy('range', { egress: [{ ports: ports({ protocol: 'UDP', port: 80, endPort: 81 }) }] }, 'y'),
      ],
      allows: ({ from, to, protocol, port }) =>
        (to.ns !== 'x' || (protocol === 'TCP' && port === 81)) && (from.ns !== 'y' || protocol === 'UDP'),
    },
    {
      what: 'a named port into pods',
      policies: () => [policy('named', { ingress: [{ from: [ns('y')], ports: ports({ port: PORT_NAMES[80] }) }] })],
      allows: ({ from, to, protocol, port }) => to.ns !== 'x' || (from.ns === 'y' && protocol === 'TCP' && port === 80),
    },
    {
      what: 'a named port out of pods',
      policies: () => [policy('named', { ...pod('a'), egress: [{ ports: ports({ port: PORT_NAMES[80] }) }] })],
      allows: ({ from, protocol, port }) => !is(from, 'x/a') || (protocol === 'TCP' && port === 80),
    },
    {
      what: 'the port of a name that belongs to another protocol',
      policies: () => [policy('named', { ingress: [{ ports: ports({ protocol: 'UDP', port: PORT_NAMES[80] }) }] })],
      allows: ({ to }) => to.ns !== 'x',
    },
    {
      what: 'UDP only',
      policies: () => [policy('udp', { ingress: [{ ports: ports({ protocol: 'UDP' }) }] })],
      allows: ({ to, protocol }) => to.ns !== 'x' || protocol === 'UDP',
    },
    {
      what: 'SCTP is neither TCP nor UDP',
      policies: () => [policy('sctp', { ingress: [{ ports: ports({ protocol: 'SCTP', port: 80 }) }] })],
      allows: ({ to }) => to.ns !== 'x',
    },
  ],
  egress: [
    {
      what: 'nothing out of a pod, and back only as a reply',
      policies: () => [policy('deny-out', { ...pod('a'), egress: [] })],
      allows: ({ from }) => !is(from, 'x/a'),
    },
    {
      what: 'out of a pod to certain pods of another namespace',
      policies: () => [policy('out', { ...pod('a'), egress: [{ to: [{ ...ns('y'), ...pod('b') }] }] })],
      allows: ({ from, to }) => !is(from, 'x/a') || is(to, 'y/b'),
    },
    {
      what: 'into and out of a pod, each with its rules',
      policies: () => [
        policy('both', { ...pod('a'), ingress: [{ from: [pod('b')] }], egress: [{ to: [pod('c'), ns('z')] }] }),
      ],
      allows: ({ from, to }) =>
        (!is(to, 'x/a') || is(from, 'x/b')) && (!is(from, 'x/a') || is(to, 'x/c') || to.ns === 'z'),
    },
    {
      what: 'what the sender may not, whatever the receiver allows',
      policies: () => [
        policy('deny-out', { egress: [] }),
        policy('all-in', { ingress: [{ from: [{ namespaceSelector: {} }] }] }, 'y'),
      ],
      allows: ({ from }) => from.ns !== 'x',
    },
    {
      what: 'out to a block of addresses',
      policies: (at) => [policy('block', { ...pod('a'), egress: [{ to: blocks(at('y/b')) }] })],
      allows: ({ from, to }) => !is(from, 'x/a') || is(to, 'y/b'),
    },
    {
      what: 'out to a block of addresses but for a part of it',
      policies: (at) => [policy('but', { ...pod('a'), egress: [{ to: allBut(at('y/b')) }] })],
      allows: ({ from, to }) => !is(from, 'x/a') || !is(to, 'y/b'),
    },
    {
      what: 'what one block leaves out and another has',
      policies: (at) => [
        policy('but', { ...pod('a'), egress: [{ to: allBut(at('y/b')) }] }),
        policy('yet', { ...pod('a'), egress: [{ to: blocks(at('y/b')) }] }),
      ],
      allows: () => true,
    },
    {
      what: 'in from a block of addresses, and from pods',
      policies: (at) => [policy('block', { ...pod('a'), ingress: [{ from: [...blocks(at('y/a')), pod('b')] }] })],
      allows: ({ from, to }) => !is(to, 'x/a') || is(from, 'y/a') || is(from, 'x/b'),
    },
  ],
  changes: [
    {
      what: 'several namespaces at once',
      policies: () => [
        policy('x', { ingress: [{ from: [{ podSelector: {} }] }] }),
        policy('y', { ingress: [], egress: [{ to: [ns('x')] }] }, 'y'),
      ],
      allows: ({ from, to }) =>
        (to.ns !== 'x' || from.ns === 'x') && to.ns !== 'y' && (from.ns !== 'y' || to.ns === 'x'),
    },
    {
      what: 'from pods and namespaces that got their labels later',
      policies: () => [
        policy('team', {
          ingress: [{ from: [{ namespaceSelector: { matchLabels: { team: 'one' } }, ...pod('new') }] }],
        }),
      ],
      labels: { y: { team: 'one' }, 'y/b': { pod: 'new' }, 'z/b': { pod: 'new' } },
      allows: ({ from, to }) => to.ns !== 'x' || is(from, 'y/b'),
    },
    {
      what: 'into a pod that got the label of isolated ones later',
      policies: () => [policy('isolated', { podSelector: { matchLabels: { isolated: 'yes' } }, ingress: [] })],
      labels: { 'x/a': { isolated: 'yes' } },
      allows: ({ to }) => !is(to, 'x/a'),
    },
    { what: 'everything, once there are no policies', policies: () => [], allows: () => true },
  ],
} satisfies Readonly<Record<string, readonly PolicyCase[]>>;

export const ALL_CASES: readonly PolicyCase[] = Object.values(CASES).flat();
