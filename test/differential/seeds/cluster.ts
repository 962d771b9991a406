/** Seeds of namespaces, nodes, endpoints, events and quotas. */
import { MT, ref, condition, IPS, CIDRS } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const CLUSTER_SEEDS = seeds;

kind(
  'v1',
  'Namespace',
  {},
  {
    also: {
      'spec.finalizers': [['example.com/f'], ['plain']],
      'metadata.labels': [
        { 'pod-security.kubernetes.io/enforce': 'x' },
        { 'pod-security.kubernetes.io/enforce-version': '1.2' },
        { 'pod-security.kubernetes.io/x': 'x' },
        { 'kubernetes.io/metadata.name': 'y' },
      ],
    },
    status: { phase: 'Active', conditions: [condition] },
  },
);
kind(
  'v1',
  'ServiceAccount',
  { secrets: [ref], imagePullSecrets: [ref] },
  { also: { 'metadata.annotations': [{ 'kubernetes.io/enforce-mountable-secrets': 'true' }] } },
);
kind(
  'v1',
  'Node',
  {
    spec: {
      podCIDR: '192.0.2.0/24',
      podCIDRs: ['192.0.2.0/24'],
      providerID: 'p',
      taints: [{ key: 'k', value: 'v', effect: 'NoSchedule' }],
    },
  },
  {
    ignore: /timeAdded/,
    also: { 'spec.podCIDRs.0': CIDRS },
    status: {
      capacity: { cpu: '1' },
      addresses: [{ type: 'InternalIP', address: '192.0.2.1' }],
      conditions: [condition],
    },
  },
);
kind(
  'v1',
  'Endpoints',
  {
    subsets: [
      {
        addresses: [{ ip: '192.0.2.1', hostname: 'h', nodeName: 'n' }],
        notReadyAddresses: [{ ip: '192.0.2.2' }],
        ports: [{ name: 'p', port: 80, appProtocol: 'http' }],
      },
    ],
  },
  { also: { 'subsets.0.addresses.0.ip': IPS } },
);
kind(
  'discovery.k8s.io/v1',
  'EndpointSlice',
  {
    addressType: 'IPv4',
    endpoints: [
      {
        addresses: ['192.0.2.1'],
        conditions: { ready: true },
        hostname: 'h',
        nodeName: 'n',
        hints: { forZones: [{ name: 'z' }] },
      },
    ],
    ports: [{ name: 'p', port: 80 }],
  },
  { also: { 'endpoints.0.addresses.0': IPS } },
);
kind(
  'v1',
  'Event',
  { involvedObject: { kind: 'Pod', name: 'p', namespace: 'diff' } },
  { also: { 'metadata.name': ['system:r.1', 'r..1'] } },
);
more('new', {
  eventTime: MT,
  reportingComponent: 'c',
  reportingInstance: 'i',
  action: 'a',
  reason: 'r',
  series: { count: 2, lastObservedTime: MT },
});
kind(
  'events.k8s.io/v1',
  'Event',
  {
    regarding: { kind: 'Pod', name: 'p', namespace: 'diff' },
    eventTime: MT,
    reportingController: 'c',
    reportingInstance: 'i',
    action: 'a',
    reason: 'r',
    type: 'Normal',
    note: 'n',
    series: { count: 2, lastObservedTime: MT },
  },
  { name: 'events' },
);
kind(
  'v1',
  'LimitRange',
  {
    spec: {
      limits: [
        {
          type: 'Container',
          max: { cpu: '4' },
          min: { cpu: '1' },
          default: { cpu: '3' },
          defaultRequest: { cpu: '2' },
          maxLimitRequestRatio: { cpu: '2' },
        },
      ],
    },
  },
  { update: false, also: { 'spec.limits.0.type': ['Pod', 'PersistentVolumeClaim', 'example.com/t'] } },
);
kind(
  'v1',
  'ResourceQuota',
  {
    spec: {
      hard: { pods: '9' },
      scopes: ['Terminating'],
      scopeSelector: { matchExpressions: [{ scopeName: 'PriorityClass', operator: 'In', values: ['v'] }] },
    },
  },
  {
    also: { 'spec.hard': [{ 'count/pods': '1500m' }, { services: '1' }, { 'requests.cpu': '2', 'limits.cpu': '1' }] },
    status: { hard: { pods: '9' }, used: { pods: '1' } },
  },
);
