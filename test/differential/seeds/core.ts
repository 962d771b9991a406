/** Seeds of ConfigMaps, Secrets and Services. */
import { labels, condition, IPS, CIDRS } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const CORE_SEEDS = seeds;

kind('v1', 'ConfigMap', {}, { skip: /^$/ });
more(
  'metadata',
  { metadata: { generateName: 'gen-', labels, annotations: labels, finalizers: ['example.com/f'] } },
  {
    also: {
      'metadata.finalizers': [['orphan', 'foregroundDeletion'], ['plain']],
      'metadata.annotations.a': ['x'.repeat(262145)],
    },
  },
);
more(
  'owners',
  {
    metadata: {
      ownerReferences: [
        { apiVersion: 'v1', kind: 'Node', name: 'n1', uid: 'u', controller: true, blockOwnerDeletion: true },
      ],
    },
  },
  {
    update: false,
    also: { 'metadata.ownerReferences.0.kind': ['Event'], 'metadata.ownerReferences.0.apiVersion': ['a/b/c', 'a/'] },
  },
);
more(
  'rich',
  { data: { k: 'v' }, binaryData: { b: 'eQ==' }, immutable: true },
  { also: { data: [{ b: 'x' }, { '..': 'x' }, { '..a': 'x' }, { '.': '' }] } },
);
kind(
  'v1',
  'Secret',
  {},
  {
    also: {
      type: ['service-account-token', 'dockercfg', 'dockerconfigjson', 'basic-auth', 'ssh-auth', 'tls'].map(
        (t) => 'kubernetes.io/' + t,
      ),
    },
  },
);
more('rich', { data: { k: 'eQ==' }, stringData: { s: 't' }, immutable: true, type: 'Opaque' });
more('tls', { type: 'kubernetes.io/tls', data: { 'tls.crt': 'eQ==', 'tls.key': 'eQ==' } });
more(
  'docker',
  { type: 'kubernetes.io/dockerconfigjson', data: { '.dockerconfigjson': 'e30=' } },
  { also: { 'data.~dockerconfigjson': ['W10=', 'bnVsbA=='] } },
);
kind(
  'v1',
  'Service',
  { spec: { ports: [{ port: 80 }] } },
  {
    // Without a valid name, kube-apiserver tries every address of its range, until the request times out.
    skip: /^metadata/,
    also: {
      'metadata.name': ['1a', 'a.b', 'Bad_Name!', 'a'.repeat(64)],
      'spec.clusterIP': ['None', '10.96.7.7', '10.96.0.1', ...IPS],
      'spec.ipFamilies': [['IPv4', 'IPv6']],
      'spec.trafficDistribution': ['PreferClose', 'PreferSameZone', 'PreferSameNode'],
      'metadata.annotations': [
        { 'service.kubernetes.io/topology-aware-hints': 'auto' },
        { 'service.beta.kubernetes.io/load-balancer-source-ranges': 'x' },
      ],
    },
  },
);
more(
  'balancer',
  {
    spec: {
      type: 'LoadBalancer',
      selector: labels,
      ports: [
        { name: 'p', protocol: 'TCP', targetPort: 'web', nodePort: 30011, appProtocol: 'http' },
        { name: 'q', port: 81, protocol: 'UDP' },
      ],
      externalIPs: ['192.0.2.1'],
      sessionAffinity: 'ClientIP',
      sessionAffinityConfig: { clientIP: { timeoutSeconds: 10 } },
      loadBalancerSourceRanges: ['192.0.2.0/24'],
      externalTrafficPolicy: 'Local',
      healthCheckNodePort: 30012,
      allocateLoadBalancerNodePorts: true,
      loadBalancerClass: 'example.com/l',
      internalTrafficPolicy: 'Local',
      ipFamilyPolicy: 'SingleStack',
      ipFamilies: ['IPv4'],
    },
  },
  {
    also: { 'spec.externalIPs.0': IPS, 'spec.loadBalancerSourceRanges.0': CIDRS, 'spec.healthCheckNodePort': [30011] },
    status: {
      loadBalancer: {
        ingress: [{ ip: '192.0.2.1', hostname: 'h.example', ipMode: 'VIP', ports: [{ port: 80, protocol: 'TCP' }] }],
      },
      conditions: [condition],
    },
  },
);
more('headless', {
  spec: { clusterIP: 'None', clusterIPs: ['None'], type: 'ClusterIP', ipFamilyPolicy: 'PreferDualStack' },
});
more(
  'name',
  { spec: { type: 'ExternalName', externalName: 'h.example' } },
  {
    also: {
      'spec.externalName': ['h.example.', '.'],
      'spec.ipFamilies': [['IPv4']],
      'spec.externalIPs': [['192.0.2.1']],
    },
  },
);
