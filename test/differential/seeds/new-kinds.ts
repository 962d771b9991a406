/** Seeds of the kinds and fields that Kubernetes 1.33 and later serve, apart from those of Pods. */
import { claim, condition, labels, selector, term } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const NEW_KINDS_SEEDS = seeds;

kind(
  'networking.k8s.io/v1',
  'ServiceCIDR',
  { spec: { cidrs: ['192.0.2.0/24'] } },
  {
    status: { conditions: [condition] },
    also: {
      'spec.cidrs': [
        ['192.0.2.0/24', '2001:db8::/112'],
        ['192.0.2.0/24', '198.51.100.0/24'],
        ['192.0.2.1/24'],
        ['2001:DB8::/112'],
      ],
    },
  },
);
kind(
  'networking.k8s.io/v1',
  'IPAddress',
  {
    metadata: { name: '192.0.2.1' },
    spec: { parentRef: { group: 'example.com', resource: 'things', namespace: 'n', name: 'r' } },
  },
  { fixedName: true, also: { 'metadata.name': ['2001:db8::1', '2001:DB8::1', '01.2.3.4'] } },
);
kind('storage.k8s.io/v1', 'VolumeAttributesClass', { driverName: 'd.example', parameters: labels });
kind(
  'v1',
  'PersistentVolumeClaim',
  { spec: { ...claim, volumeAttributesClassName: 'c' } },
  {
    name: 'attributes',
    skip: /^(?!.*(olumeAttributes|modifyVolume))/,
    status: {
      phase: 'Bound',
      currentVolumeAttributesClassName: 'c',
      modifyVolumeStatus: { status: 'Pending', targetVolumeAttributesClassName: 'd' },
    },
  },
);

const matched = { apiGroups: ['nothing.example'], apiVersions: ['v1'], resources: ['things'], operations: ['CREATE'] };
const admission = 'admissionregistration.k8s.io/v1';
kind(admission, 'MutatingAdmissionPolicy', {
  spec: {
    paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
    matchConstraints: { resourceRules: [matched] },
    matchConditions: [{ name: 'm', expression: 'true' }],
    variables: [{ name: 'v', expression: '1' }],
    reinvocationPolicy: 'Never',
    mutations: [
      { patchType: 'ApplyConfiguration', applyConfiguration: { expression: 'Object{}' } },
      { patchType: 'JSONPatch', jsonPatch: { expression: '[JSONPatch{op: "add", path: "/a", value: 1}]' } },
    ],
  },
});
kind(admission, 'MutatingAdmissionPolicyBinding', {
  spec: {
    policyName: 'p',
    paramRef: { name: 'r', parameterNotFoundAction: 'Deny' },
    matchResources: { resourceRules: [matched], objectSelector: selector },
  },
});

const resource = 'resource.k8s.io/v1';
const selectors = [{ cel: { expression: 'device.driver == "d.example"' } }];
const opaque = { driver: 'd.example', parameters: { a: 1 } };
const request = { name: 'q', exactly: { deviceClassName: 'c' } };
const device = { driver: 'd.example', pool: 'p', device: 'd' };
const nodeSelector = { nodeSelectorTerms: [term] };
kind(resource, 'DeviceClass', { spec: { selectors, config: [{ opaque }] } });
kind(
  resource,
  'ResourceClaim',
  { spec: { devices: { requests: [request] } } },
  {
    status: {
      allocation: {
        devices: { results: [{ request: 'q', ...device }], config: [{ source: 'FromClass', requests: ['q'], opaque }] },
        nodeSelector,
      },
      reservedFor: [{ resource: 'pods', name: 'p', uid: 'u' }],
      devices: [
        {
          ...device,
          conditions: [condition],
          data: { a: 1 },
          networkData: { interfaceName: 'e', ips: ['192.0.2.1/24'] },
        },
      ],
    },
  },
);
more(
  'rich',
  {
    spec: {
      devices: {
        requests: [
          {
            exactly: {
              selectors,
              allocationMode: 'ExactCount',
              count: 2,
              tolerations: [{ key: 'k', operator: 'Exists' }],
            },
          },
          { name: 'r', firstAvailable: [{ name: 's', deviceClassName: 'c' }] },
        ],
        constraints: [{ requests: ['q', 'r/s'], matchAttribute: 'd.example/a' }],
        config: [{ requests: ['q'], opaque }],
      },
    },
  },
  { update: false, also: { 'spec.devices.requests.0.exactly.allocationMode': ['All'] } },
);
kind(resource, 'ResourceClaimTemplate', { spec: { metadata: { labels }, spec: { devices: { requests: [request] } } } });
kind(resource, 'ResourceSlice', {
  spec: {
    driver: 'd.example',
    nodeName: 'n',
    pool: { name: 'p', generation: 1, resourceSliceCount: 1 },
    devices: [
      {
        name: 'd',
        attributes: { a: { string: 's' }, 'd.example/v': { version: '1.0.0' } },
        capacity: { memory: { value: '1Gi' } },
      },
    ],
  },
});
