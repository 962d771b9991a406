/** What `skein git add` creates with its user's rights. These objects are all that a runner may do. Pure. */
import type { KubeObject } from '../../api/object.js';
import * as resources from '../../api/resource.js';
import { BUILD_SUBRESOURCE } from '../../api/skein/builds.js';
import { INTERNAL_LABEL } from '../../api/skein/compose-labels.js';
import {
  KEYS,
  RUNNER,
  RUNNER_RELEASE,
  runnerNamespace,
  SETTINGS,
  SOURCE_LABEL,
  STATUS,
  type GitSettings,
} from '../../api/skein/git-sources.js';
import { SELF_MAIN, selfContainer } from '../../api/skein/self-image.js';

export const POD_SECURITY = 'pod-security.kubernetes.io/enforce';
const RBAC = 'rbac.authorization.k8s.io';

const ref = (group: string, kind: string, namespaced = true): resources.ResourceRef => ({
  group,
  version: 'v1',
  resource: `${kind.toLowerCase()}s`,
  kind,
  namespaced,
});

export type Wanted = readonly [resources.ResourceRef, KubeObject & { readonly rules?: object }];

const binding = (source: string, kind: string, name: string) => ({
  roleRef: { apiGroup: RBAC, kind, name },
  subjects: [{ kind: 'ServiceAccount', namespace: runnerNamespace(source), name: RUNNER }],
});

/** Another `release` replaces the pod, which then has the code of its node's release. */
export function runnerObjects(source: string, release: string): Wanted[] {
  const metadata = { namespace: runnerNamespace(source), name: RUNNER };
  const labels = { 'app.kubernetes.io/name': 'skein-git' };
  const rules = [
    { apiGroups: [''], resources: ['configmaps'], resourceNames: [SETTINGS], verbs: ['get', 'watch'] },
    { apiGroups: [''], resources: ['configmaps'], resourceNames: [STATUS], verbs: ['get', 'patch'] },
    { apiGroups: [''], resources: ['secrets'], resourceNames: [KEYS], verbs: ['get'] },
    { apiGroups: ['coordination.k8s.io'], resources: ['leases'], verbs: ['get', 'create', 'update', 'patch'] },
  ];
  const container = {
    ...selfContainer(RUNNER, [SELF_MAIN, 'git', 'runner', source]),
    resources: { requests: { memory: '80Mi', cpu: '10m' }, limits: { memory: '1536Mi' } },
    volumeMounts: [{ name: 'tmp', mountPath: '/tmp' }],
  };
  const template = {
    metadata: { labels, annotations: { [RUNNER_RELEASE]: release } },
    spec: { serviceAccountName: RUNNER, containers: [container], volumes: [{ name: 'tmp', emptyDir: {} }] },
  };
  return [
    [resources.CONFIGMAPS, { metadata: { ...metadata, name: STATUS } }],
    [resources.SERVICEACCOUNTS, { metadata }],
    [ref(RBAC, 'Role'), { metadata, rules }],
    [ref(RBAC, 'RoleBinding'), { metadata, ...binding(source, 'Role', RUNNER) }],
    [resources.DEPLOYMENTS, { metadata, spec: { replicas: 1, selector: { matchLabels: labels }, template } }],
  ];
}

/** A source works without the right to read the cluster, so a user who cannot grant that may still add one. */
export const needsClusterRights = (settings: GitSettings | undefined): boolean =>
  settings?.build !== undefined || settings?.isPrivileged === true;

export function clusterRights(source: string, { build, previews }: Partial<GitSettings>): Wanted[] {
  const metadata = { name: `skein:git:${source}`, labels: { [SOURCE_LABEL]: source } };
  const rules = [
    ...(build
      ? [{ apiGroups: [''], resources: [`nodes/${BUILD_SUBRESOURCE}`], resourceNames: [build.node], verbs: ['create'] }]
      : []),
    // What `up` reads to place services, and to warn of the networks and volumes of other projects.
    ...(previews
      ? []
      : [{ apiGroups: [''], resources: ['nodes', 'namespaces', 'persistentvolumeclaims'], verbs: ['list'] }]),
  ];
  return [
    [ref(RBAC, 'ClusterRole', false), { metadata, rules }],
    [ref(RBAC, 'ClusterRoleBinding', false), { metadata, ...binding(source, 'ClusterRole', metadata.name) }],
  ];
}

const ownedBy = (source: string, namespace: string) => ({
  namespace,
  name: 'skein.git',
  labels: { [SOURCE_LABEL]: source },
});

export const projectRights = (source: string, namespace: string): Wanted => [
  ref(RBAC, 'RoleBinding'),
  { metadata: ownedBy(source, namespace), ...binding(source, 'ClusterRole', 'edit') },
];

const PRIVATE_RANGES = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '169.254.0.0/16'];
export const PREVIEW_QUOTA = {
  pods: '30',
  persistentvolumeclaims: '10',
  'services.loadbalancers': '0',
  'services.nodeports': '0',
};

/**
 * A preview reaches its own pods and the internet. Its node, which serves DNS, is always allowed. Policies add up, so
 * the one for the internet leaves out the services on `internal` networks.
 */
export function previewLimits(source: string, namespace: string): Wanted[] {
  const metadata = ownedBy(source, namespace);
  const egress = (podSelector: object, to: object) => ({
    podSelector,
    policyTypes: ['Egress'],
    egress: [{ to: [to] }],
  });
  const notInternal = { matchExpressions: [{ key: INTERNAL_LABEL, operator: 'DoesNotExist' }] };
  const internet = egress(notInternal, { ipBlock: { cidr: '0.0.0.0/0', except: PRIVATE_RANGES } });
  const limits = [{ type: 'Container', default: { memory: '1Gi' }, defaultRequest: { memory: '0' } }];
  return [
    [resources.RESOURCEQUOTAS, { metadata, spec: { hard: PREVIEW_QUOTA } }],
    [ref('', 'LimitRange'), { metadata, spec: { limits } }],
    [resources.NETWORKPOLICIES, { metadata, spec: egress({}, { podSelector: {} }) }],
    [resources.NETWORKPOLICIES, { metadata: { ...metadata, name: `${metadata.name}-internet` }, spec: internet }],
  ];
}
