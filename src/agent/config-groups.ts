/** The order and headings of the settings in `skein agent --help` and docs/reference/configuration.md. */
import { agentConfigSchema } from './config.js';

type Key = keyof typeof agentConfigSchema.shape;

const GROUPS: Readonly<Record<string, readonly Key[]>> = {
  'This machine': ['name', 'dataDir', 'address', 'listenAddress', 'tlsNames', 'join', 'witness', 'mdns', 'niceness'],
  'Node and cloud provider': ['nodeLabels', 'nodeTaints', 'cloudProvider', 'providerId', 'cloudLoadBalancers'],
  Capacity: [
    'maxPods',
    'reservedMegabytes',
    'reservedMillicores',
    'reservedPids',
    'podPidsLimit',
    'storeQuotaMegabytes',
  ],
  Ports: ['apiPort', 'p2pPort', 'wireguardPort', 'kubeletPort', 'readOnlyPort', 'proxyHealthPort'],
  'Containers, images and volumes': [
    'runtime',
    'dockerHost',
    'containerdAddress',
    'ociRuntime',
    'runtimeHandlers',
    'criEndpoint',
    'criImagePort',
    'cniBinDir',
    'cniConfDir',
    'devices',
    'offerCdiDevices',
    'evictionHard',
    'imageGcHighPercent',
    'imageGcLowPercent',
    'registryPort',
    'registryGigabytes',
    'registryRetentionDays',
    'volumeGigabytes',
    'volumeTrashDays',
    'volumeScrubDays',
    'volumeDevice',
    'kubeletDir',
  ],
  'Network of pods and Services': [
    'podNetwork',
    'routedFrom',
    'mtu',
    'clusterCidr',
    'serviceCidr',
    'ipv6Prefix',
    'clusterDomain',
    'proxyMode',
    'loadBalancer',
    'ingress',
    'ingressHttpPort',
    'ingressHttpsPort',
    'ingressAccessLog',
    'ingressTrustedProxies',
    'ingressProxyProtocol',
    'ingressMaxConnections',
    'ingressLoopbackAuth',
  ],
  'When machines fail': [
    'tolerationSeconds',
    'silentSeconds',
    'minorityEvictionSeconds',
    'shutdownSeconds',
    'ack',
    'fsync',
    'minorityHoldSeconds',
    'tombstoneRetentionHours',
    'safeMode',
  ],
  Reboots: ['rebootCommand', 'rebootWindow', 'rebootRequiredFile', 'rebootAllowDowntime'],
  'Logs and audit': [
    'logLevel',
    'logFormat',
    'logDirectory',
    'containerLogMegabytes',
    'containerLogFiles',
    'pastLogMegabytes',
    'pastLogHours',
    'auditPolicyFile',
    'auditLogPath',
    'auditLogMegabytes',
    'auditLogBackups',
  ],
  'Metrics and traces': [
    'readOnlyRemote',
    'readOnlyDetails',
    'metricsAgeSeconds',
    'metricsTimeoutSeconds',
    'metricsMegabytes',
    'metricsNodesAtOnce',
    'tracingEndpoint',
    'tracingSamplesPerMillion',
  ],
  'History and retention': [
    'eventTtlMinutes',
    'historyEvents',
    'logMegabytes',
    'changesPerObject',
    'changesMegabytes',
    'conflictsKept',
    'conflictsMegabytes',
  ],
};
const REST = 'Others';

/** The keys under each heading. A setting that is in no group goes under the last heading. */
export function settingGroups(): readonly (readonly [title: string, keys: readonly string[]])[] {
  const placed = new Set<string>(Object.values(GROUPS).flat());
  const rest = Object.keys(agentConfigSchema.shape).filter((key) => !placed.has(key));
  return [...Object.entries(GROUPS), ...(rest.length > 0 ? [[REST, rest] as const] : [])];
}
