/** What `kubeadm join` and the nodes it sets up need in a cluster. Pure. JSON is used where kubeadm expects YAML. */
import { CLUSTER_INFO, NODE_BOOTSTRAPPERS } from '../../../api/bootstrap-token.js';
import {
  API_HOST_NAME,
  KUBELET_CLIENT_USER,
  KUBELET_LABEL,
  KUBELET_NODES,
  OS_LABEL,
  UPSTREAM_KUBELET,
} from '../../../api/skein/node-kinds.js';
import type { KubeObject } from '../../../api/object.js';
import { CONFIGMAPS, DAEMONSETS, SERVICEACCOUNTS, type ResourceRef } from '../../../api/resource.js';
import type { DaemonSet } from '../../../api/types/apps-v1.js';
import type { ConfigMap, PodSpec } from '../../../api/types/core-v1.js';
import type { Subject } from '../../../api/types/rbac-v1.js';
import { account, group, RBAC_GROUP, rule, user } from '../bootstrappolicy/rule.js';

export interface JoinFacts {
  readonly caPem: string;
  readonly apiPort: number;
  /** The version without build metadata: `v1.36.0`. */
  readonly kubernetesVersion: string;
  readonly clusterCidr: string;
  readonly serviceCidr: string;
  readonly clusterDomain: string;
  readonly dnsIp: string;
  /** The text of native/shell/kubelet-node.sh. */
  readonly nodeScript: string;
}

export type Wanted = readonly [ResourceRef, KubeObject];

const SYSTEM = 'kube-system';
const NODES_GROUP = 'system:nodes';
const CSR_ROLE = 'system:certificates.k8s.io:certificatesigningrequests';
const TOKEN_DIRECTORY = '/var/run/secrets/kubernetes.io/serviceaccount';

const json = (value: object) => `${JSON.stringify(value, undefined, 2)}\n`;
const serverOf = ({ apiPort }: JoinFacts) => `https://${API_HOST_NAME}:${apiPort}`;

const rbac = (kind: string, metadata: KubeObject['metadata'], body: object): Wanted => [
  { group: RBAC_GROUP, version: 'v1', resource: `${kind.toLowerCase()}s`, kind, namespaced: 'namespace' in metadata },
  { metadata, ...body },
];
const roleRef = (kind: string, name: string) => ({ apiGroup: RBAC_GROUP, kind, name });
const bind = (name: string, role: string, subject: Subject) =>
  rbac('ClusterRoleBinding', { name }, { roleRef: roleRef('ClusterRole', role), subjects: [subject] });

function letRead(namespace: string, name: string, configMaps: string, ...subjects: Subject[]): Wanted[] {
  return [
    rbac('Role', { namespace, name }, { rules: [rule('get', 'core', 'configmaps', configMaps)] }),
    rbac('RoleBinding', { namespace, name }, { roleRef: roleRef('Role', name), subjects }),
  ];
}

function accessObjects(): Wanted[] {
  const [joining, nodes] = [group(NODE_BOOTSTRAPPERS), group(NODES_GROUP)];
  return [
    bind('kubeadm:kubelet-bootstrap', 'system:node-bootstrapper', joining),
    bind('kubeadm:node-autoapprove-bootstrap', `${CSR_ROLE}:nodeclient`, joining),
    bind('kubeadm:node-autoapprove-certificate-rotation', `${CSR_ROLE}:selfnodeclient`, nodes),
    rbac('ClusterRole', { name: 'kubeadm:get-nodes' }, { rules: [rule('get', 'core', 'nodes')] }),
    bind('kubeadm:get-nodes', 'kubeadm:get-nodes', joining),
    bind('kubeadm:node-proxier', 'system:node-proxier', account('kube-proxy')),
    bind(KUBELET_CLIENT_USER, 'system:kubelet-api-admin', user(KUBELET_CLIENT_USER)),
    ...letRead(SYSTEM, 'kubeadm:nodes-config', 'kubeadm-config kubelet-config kube-proxy', joining, nodes),
    ...letRead(
      CLUSTER_INFO.namespace,
      'kubeadm:bootstrap-signer-clusterinfo',
      CLUSTER_INFO.name,
      user('system:anonymous'),
    ),
  ];
}

const configMap = (name: string, data: Record<string, string>): Wanted => [
  CONFIGMAPS,
  { metadata: { namespace: SYSTEM, name }, data } as ConfigMap,
];

function configurations(facts: JoinFacts): Wanted[] {
  const { clusterCidr, serviceCidr, clusterDomain } = facts;
  const cluster = {
    apiVersion: 'kubeadm.k8s.io/v1beta4',
    kind: 'ClusterConfiguration',
    kubernetesVersion: facts.kubernetesVersion,
    controlPlaneEndpoint: `${API_HOST_NAME}:${facts.apiPort}`,
    networking: { dnsDomain: clusterDomain, podSubnet: clusterCidr, serviceSubnet: serviceCidr },
  };
  const kubelet = {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    clusterDNS: [facts.dnsIp],
    clusterDomain,
    rotateCertificates: true,
    serverTLSBootstrap: true,
    // Routes to new nodes arrive in a ConfigMap volume.
    syncFrequency: '10s',
  };
  const proxy = {
    apiVersion: 'kubeproxy.config.k8s.io/v1alpha1',
    kind: 'KubeProxyConfiguration',
    clusterCIDR: clusterCidr,
    clientConnection: { kubeconfig: '/var/lib/kube-proxy/kubeconfig.conf' },
  };
  const proxyKubeconfig = {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [
      { name: 'default', cluster: { server: serverOf(facts), 'certificate-authority': `${TOKEN_DIRECTORY}/ca.crt` } },
    ],
    users: [{ name: 'default', user: { tokenFile: `${TOKEN_DIRECTORY}/token` } }],
    contexts: [{ name: 'default', context: { cluster: 'default', user: 'default' } }],
    'current-context': 'default',
  };
  return [
    configMap('kubeadm-config', { ClusterConfiguration: json(cluster) }),
    configMap('kubelet-config', { kubelet: json(kubelet) }),
    configMap('kube-proxy', { 'config.conf': json(proxy), 'kubeconfig.conf': json(proxyKubeconfig) }),
  ];
}

/** Runs on the Linux nodes with an upstream kubelet, before their pod network is ready. */
function daemonSet(name: string, spec: PodSpec): Wanted {
  const labels = { 'k8s-app': name };
  const set: DaemonSet = {
    metadata: { namespace: SYSTEM, name, labels },
    spec: {
      selector: { matchLabels: labels },
      template: {
        metadata: { labels },
        spec: {
          ...spec,
          hostNetwork: true,
          priorityClassName: 'system-node-critical',
          nodeSelector: { [KUBELET_LABEL]: UPSTREAM_KUBELET, [OS_LABEL]: 'linux' },
          tolerations: [{ operator: 'Exists' }],
        },
      },
    },
  };
  return [DAEMONSETS, set];
}

const NODE_NAME = { name: 'NODE_NAME', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } };

const kubeProxy = ({ kubernetesVersion }: JoinFacts) =>
  daemonSet('kube-proxy', {
    serviceAccountName: 'kube-proxy',
    containers: [
      {
        name: 'kube-proxy',
        image: `registry.k8s.io/kube-proxy:${kubernetesVersion}`,
        command: [
          '/usr/local/bin/kube-proxy',
          '--config=/var/lib/kube-proxy/config.conf',
          '--hostname-override=$(NODE_NAME)',
        ],
        env: [NODE_NAME],
        securityContext: { privileged: true },
        volumeMounts: [
          { name: 'config', mountPath: '/var/lib/kube-proxy' },
          { name: 'xtables-lock', mountPath: '/run/xtables.lock' },
          { name: 'modules', mountPath: '/lib/modules', readOnly: true },
        ],
      },
    ],
    volumes: [
      { name: 'config', configMap: { name: 'kube-proxy' } },
      { name: 'xtables-lock', hostPath: { path: '/run/xtables.lock', type: 'FileOrCreate' } },
      { name: 'modules', hostPath: { path: '/lib/modules' } },
    ],
  });

const nodeNetwork = ({ nodeScript }: JoinFacts) =>
  daemonSet('kubelet-node-network', {
    automountServiceAccountToken: false,
    containers: [
      {
        name: 'network',
        image: 'busybox:1.37',
        // The kubelet reads `$(NAME)` as a variable and `$$` as one dollar sign.
        command: ['sh', '-c', nodeScript.replaceAll('$', () => '$$')],
        env: [NODE_NAME],
        securityContext: { capabilities: { add: ['NET_ADMIN'] } },
        volumeMounts: [
          { name: 'config', mountPath: '/config' },
          { name: 'cni', mountPath: '/host/etc/cni/net.d' },
          { name: 'hosts', mountPath: '/host/etc/hosts' },
        ],
      },
    ],
    volumes: [
      { name: 'config', configMap: { name: KUBELET_NODES.name } },
      { name: 'cni', hostPath: { path: '/etc/cni/net.d', type: 'DirectoryOrCreate' } },
      { name: 'hosts', hostPath: { path: '/etc/hosts', type: 'File' } },
    ],
  });

/** Created when missing, and never changed afterwards: administrators may edit them. */
export const joinObjects = (facts: JoinFacts): Wanted[] => [
  ...accessObjects(),
  ...configurations(facts),
  [SERVICEACCOUNTS, { metadata: { namespace: SYSTEM, name: 'kube-proxy' } }],
  kubeProxy(facts),
  nodeNetwork(facts),
];

/** The kubeconfig in `cluster-info`. */
export const publicKubeconfig = (facts: JoinFacts): string =>
  json({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [
      {
        name: '',
        cluster: { server: serverOf(facts), 'certificate-authority-data': Buffer.from(facts.caPem).toString('base64') },
      },
    ],
  });
