/** Seeds of Pods. */
import type { Doc } from '../documents.js';
import { T, labels, ref, selector, plain, term, condition, podSpec, IPS, items, disks, claim } from './parts.js';
import { seedList, type SeedOptions } from './seed.js';

const { seeds, kind, more } = seedList();
export const PODS_SEEDS = seeds;

kind(
  'v1',
  'Pod',
  { spec: { schedulerName: 'none', ...podSpec } },
  {
    skip: /^metadata\.(?!name)/,
    also: {
      'spec.containers.0.image': ['i', 'i:latest', 'I:latest', 'i@sha256:' + 'a'.repeat(64), 'h:5000/i'],
      'spec.priorityClassName': ['system-node-critical'],
      'spec.nodeSelector': [{ 'beta.kubernetes.io/os': 'linux' }],
      'metadata.annotations': [
        ['controller.kubernetes.io/pod-deletion-cost', '+1'],
        ['kubernetes.io/config.mirror', 'x'],
        ['container.apparmor.security.beta.kubernetes.io/c', 'runtime/default'],
        ['container.apparmor.security.beta.kubernetes.io/c', 'x'],
        ['container.apparmor.security.beta.kubernetes.io/z', 'unconfined'],
        ['seccomp.security.alpha.kubernetes.io/pod', 'x'],
        ['seccomp.security.alpha.kubernetes.io/pod', 'runtime/default'],
        ['scheduler.alpha.kubernetes.io/tolerations', 'x'],
        ['scheduler.alpha.kubernetes.io/critical-pod', ''],
      ].map(([key = '', value]) => ({ [key]: value })),
    },
    status: {
      phase: 'Running',
      conditions: [condition],
      hostIP: '192.0.2.1',
      hostIPs: [{ ip: '192.0.2.1' }],
      podIP: '192.0.2.2',
      podIPs: [{ ip: '192.0.2.2' }],
      startTime: T,
      qosClass: 'BestEffort',
      containerStatuses: [
        { name: 'c', image: 'i', imageID: 'i', ready: true, restartCount: 1, state: { running: { startedAt: T } } },
      ],
    },
  },
);
const pod = (name: string, spec: Doc, options?: SeedOptions) => more(name, { spec }, { update: false, ...options });
const container = (name: string, c: Doc, options?: SeedOptions) => pod(name, { containers: [c] }, options);
container(
  'ports',
  { ports: [{ name: 'p', containerPort: 80, hostPort: 80, hostIP: '192.0.2.1', protocol: 'TCP' }] },
  { update: true, also: { 'spec.hostNetwork': [true] } },
);
container(
  'env',
  {
    env: [
      { name: 'A', value: 'v' },
      { name: 'B', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
      { name: 'C', valueFrom: { resourceFieldRef: { resource: 'limits.cpu', divisor: '1m' } } },
      { name: 'D', valueFrom: { secretKeyRef: { name: 'r', key: 'k' } } },
      { name: 'E', valueFrom: { configMapKeyRef: { name: 'r', key: 'k' } } },
    ],
    envFrom: [{ prefix: 'P', configMapRef: ref }, { secretRef: ref }],
  },
  {
    also: {
      'spec.containers.0.env.0.name': ['a=b', '1a', 'é'],
      'spec.containers.0.env.1.valueFrom.fieldRef.fieldPath': [
        "metadata.labels['a']",
        "metadata.annotations['A/b']",
        'metadata.labels',
        'status.hostIPs',
        'spec.host',
        'status.phase',
        "spec.nodeName['a']",
      ],
      'spec.containers.0.env.2.valueFrom.resourceFieldRef.resource': ['limits.hugepages-2Mi', 'requests.memory'],
    },
  },
);
container(
  'resources',
  {
    resources: {
      limits: { cpu: '2', memory: '2Gi', 'example.com/g': '1', 'hugepages-2Mi': '2Mi' },
      requests: { cpu: '1', 'example.com/g': '1' },
    },
  },
  { update: true },
);
container('probes', {
  livenessProbe: { httpGet: { port: 80, path: '/', httpHeaders: [{ name: 'H', value: 'v' }] } },
  readinessProbe: { tcpSocket: { port: 80 } },
  startupProbe: { grpc: { port: 80 }, periodSeconds: 1 },
  lifecycle: { postStart: { exec: { command: ['x'] } }, preStop: { sleep: { seconds: 1 } } },
});
container(
  'security',
  {
    securityContext: {
      runAsUser: 1,
      runAsGroup: 1,
      allowPrivilegeEscalation: false,
      capabilities: { add: ['NET_ADMIN'] },
      seccompProfile: { type: 'Localhost', localhostProfile: 'p' },
      appArmorProfile: { type: 'Localhost', localhostProfile: 'p' },
      windowsOptions: { runAsUserName: 'u', gmsaCredentialSpecName: 'g' },
    },
  },
  {
    also: {
      'spec.containers.0.securityContext.capabilities.add.0': ['CAP_SYS_ADMIN', 'SYS_ADMIN'],
      'spec.os': [{ name: 'linux' }, { name: 'windows' }],
    },
  },
);
pod(
  'podsecurity',
  {
    securityContext: {
      fsGroup: 1,
      supplementalGroups: [1],
      sysctls: [{ name: 'net.core.somaxconn', value: '1' }],
      seLinuxOptions: { level: 's0' },
      seccompProfile: { type: 'RuntimeDefault' },
    },
    shareProcessNamespace: true,
  },
  { also: { 'spec.hostPID': [true], 'spec.hostNetwork': [true], 'spec.os': [{ name: 'windows' }] } },
);
pod(
  'init',
  {
    initContainers: [
      { name: 'i', image: 'i' },
      { name: 's', image: 'i', restartPolicy: 'Always', readinessProbe: { exec: { command: ['x'] } } },
    ],
  },
  { update: true, also: { 'spec.initContainers.0.name': ['c'] } },
);
pod(
  'mounts',
  {
    volumes: [
      { name: 'v', emptyDir: { sizeLimit: '1Gi', medium: 'Memory' } },
      { name: 'w', persistentVolumeClaim: { claimName: 'r' } },
    ],
    containers: [
      {
        volumeMounts: [{ name: 'v', mountPath: '/v', subPath: 's', readOnly: true }],
        volumeDevices: [{ name: 'w', devicePath: '/d' }],
      },
    ],
  },
  {
    also: {
      'spec.containers.0.volumeMounts.0.recursiveReadOnly': ['Enabled', 'IfPossible', 'Disabled'],
      'spec.containers.0.volumeDevices.0.devicePath': ['/v'],
    },
  },
);
pod(
  'names',
  {
    dnsPolicy: 'None',
    dnsConfig: { nameservers: ['192.0.2.1'], searches: ['s.example'], options: [{ name: 'ndots', value: '1' }] },
    hostname: 'h',
    subdomain: 's',
    hostAliases: [{ ip: '192.0.2.1', hostnames: ['h'] }],
    imagePullSecrets: [ref],
    readinessGates: [{ conditionType: 'example.com/g' }],
  },
  { also: { 'spec.hostAliases.0.ip': IPS, 'spec.dnsConfig.searches.0': ['.', 'a_b.c', 'a.'] } },
);
pod(
  'placement',
  {
    tolerations: [{ key: 'k', operator: 'Equal', value: 'v', effect: 'NoExecute', tolerationSeconds: 1 }],
    schedulingGates: [{ name: 'g' }],
    activeDeadlineSeconds: 100,
    nodeSelector: labels,
    topologySpreadConstraints: [
      {
        maxSkew: 1,
        topologyKey: 'z',
        whenUnsatisfiable: 'DoNotSchedule',
        labelSelector: plain,
        minDomains: 1,
        matchLabelKeys: ['m'],
      },
    ],
  },
  { update: true },
);
pod(
  'nodeaffinity',
  {
    schedulingGates: [{ name: 'g' }],
    affinity: {
      nodeAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [term] },
        preferredDuringSchedulingIgnoredDuringExecution: [
          { weight: 1, preference: { matchExpressions: term.matchExpressions } },
        ],
      },
    },
  },
  { update: true },
);
more(
  'podaffinity',
  {
    metadata: { labels: { m: 'n' } },
    spec: {
      affinity: {
        podAffinity: {
          requiredDuringSchedulingIgnoredDuringExecution: [
            { topologyKey: 'z', labelSelector: selector, namespaces: ['n'], matchLabelKeys: ['m'] },
          ],
        },
        podAntiAffinity: {
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: { topologyKey: 'z' } }],
        },
      },
    },
  },
  { update: false },
);
for (const [name, source] of Object.entries({
  ...disks,
  secret: { secretName: 's', items },
  configMap: { name: 'r', items, defaultMode: 256 },
  gitRepo: { repository: 'r', directory: 'd' },
  csi: { driver: 'd.example', nodePublishSecretRef: ref },
  downwardAPI: {
    items: [
      { path: 'p', fieldRef: { fieldPath: 'metadata.labels' } },
      { path: 'q', resourceFieldRef: { containerName: 'c', resource: 'limits.cpu' } },
    ],
  },
  projected: {
    sources: [{ secret: { name: 'r', items } }, { serviceAccountToken: { path: 't', expirationSeconds: 600 } }],
  },
  ephemeral: { volumeClaimTemplate: { metadata: { labels }, spec: claim } },
})) {
  pod(name, { volumes: [{ name: 'v', [name]: source }] }, { skip: new RegExp(`^spec\\.volumes\\.0\\.(?!${name})`) });
}
