/** Seeds of Pods with the fields that Kubernetes 1.33 and later enable. */
import type { Doc } from '../documents.js';
import { condition, podSpec } from './parts.js';
import { seedList, type SeedOptions } from './seed.js';

const { seeds, rebase, more } = seedList();
export const POD_FEATURES_SEEDS = seeds;

rebase({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'x' }, spec: { schedulerName: 'none', ...podSpec } });
const pod = (name: string, spec: Doc, options?: SeedOptions) => more(name, { spec }, { update: false, ...options });
const windows = { 'spec.os': [{ name: 'windows' }] };

pod(
  'podresources',
  {
    resources: { limits: { cpu: '2', memory: '2Gi' }, requests: { cpu: '1' } },
    containers: [{ resources: { requests: { cpu: '500m' }, limits: { memory: '1Gi' } } }],
  },
  {
    update: true,
    also: {
      ...windows,
      'spec.resources.claims': [[{ name: 'c' }]],
      'spec.resources.limits.hugepages-2Mi': ['2Mi'],
      'spec.resources.limits.ephemeral-storage': ['1Gi'],
    },
  },
);
pod(
  'resizepolicy',
  { containers: [{ resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }] }] },
  {
    also: {
      'spec.restartPolicy': ['Never'],
      'spec.containers.0.resizePolicy.0.resourceName': ['memory'],
      'spec.containers.0.resizePolicy.0.restartPolicy': ['NotRequired'],
    },
  },
);
pod(
  'users',
  {
    hostUsers: false,
    securityContext: { supplementalGroupsPolicy: 'Strict', seLinuxChangePolicy: 'Recursive' },
    containers: [{ securityContext: { procMount: 'Unmasked' } }],
  },
  {
    also: {
      ...windows,
      'spec.hostNetwork': [true],
      'spec.hostPID': [true],
      'spec.hostIPC': [true],
      'spec.securityContext.seLinuxChangePolicy': ['MountOption'],
    },
  },
);
pod(
  'image',
  {
    volumes: [{ name: 'v', image: { reference: 'r:1', pullPolicy: 'Never' } }],
    containers: [{ volumeMounts: [{ name: 'v', mountPath: '/v', subPath: 's' }] }],
  },
  { skip: /^spec\.volumes\.0\.(?!image)/ },
);
pod(
  'restartrules',
  {
    restartPolicy: 'Never',
    containers: [
      {
        restartPolicy: 'Never',
        restartPolicyRules: [{ action: 'Restart', exitCodes: { operator: 'In', values: [1] } }],
      },
    ],
  },
  {
    also: {
      'spec.containers.0.restartPolicy': ['Always', 'OnFailure'],
      'spec.containers.0.restartPolicyRules.0.exitCodes.operator': ['NotIn'],
    },
  },
);
pod(
  'envfile',
  {
    volumes: [{ name: 'v', emptyDir: {} }],
    containers: [{ env: [{ name: 'A', valueFrom: { fileKeyRef: { volumeName: 'v', path: 'p', key: 'K' } } }] }],
  },
  { skip: /^spec\.volumes\.0\.(?!emptyDir$)/ },
);
pod(
  'hostname',
  { hostnameOverride: 'h.example' },
  { also: { 'spec.hostNetwork': [true], 'spec.setHostnameAsFQDN': [true] } },
);
pod(
  'claims',
  {
    resourceClaims: [
      { name: 'a', resourceClaimName: 'r' },
      { name: 'b', resourceClaimTemplateName: 'r' },
    ],
    containers: [{ resources: { claims: [{ name: 'a', request: 'q' }] } }],
  },
  {
    status: {
      phase: 'Pending',
      qosClass: 'BestEffort',
      observedGeneration: 1,
      conditions: [{ ...condition, observedGeneration: 1 }],
      resourceClaimStatuses: [{ name: 'b', resourceClaimName: 'r' }],
    },
  },
);
