/** Seeds of networking, autoscaling, RBAC and other policies. */
import { MT, labels, selector, plain, condition, CIDRS, rule, rbac } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const POLICIES_SEEDS = seeds;

const backend = { service: { name: 's', port: { number: 80 } } };
kind(
  'networking.k8s.io/v1',
  'Ingress',
  {
    spec: {
      ingressClassName: 'none',
      defaultBackend: { resource: { apiGroup: 'example.com', kind: 'K', name: 'r' } },
      tls: [{ hosts: ['h.example'], secretName: 's' }],
      rules: [{ host: 'h.example', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  },
  {
    also: {
      'spec.rules.0.host': ['*.example', '*', 'a.*.b', '1.2.3.4'],
      'spec.rules.0.http.paths.0.path': ['//', '/a/.', '/%2f'],
      'metadata.annotations': [{ 'kubernetes.io/ingress.class': 'c' }],
    },
    status: {
      loadBalancer: { ingress: [{ ip: '192.0.2.1', hostname: 'h.example', ports: [{ port: 80, protocol: 'TCP' }] }] },
    },
  },
);
kind('networking.k8s.io/v1', 'IngressClass', {
  spec: {
    controller: 'example.com/c',
    parameters: { apiGroup: 'example.com', kind: 'K', name: 'r', scope: 'Namespace', namespace: 'n' },
  },
});
kind(
  'networking.k8s.io/v1',
  'NetworkPolicy',
  {
    spec: {
      podSelector: plain,
      ingress: [{ from: [{ podSelector: selector }], ports: [{ port: 80, endPort: 90 }] }],
      egress: [{ to: [{ ipBlock: { cidr: '192.0.2.0/24', except: ['192.0.2.0/25'] } }] }],
    },
  },
  { also: { 'spec.egress.0.to.0.ipBlock.cidr': CIDRS, 'spec.egress.0.to.0.ipBlock.except.0': CIDRS } },
);
kind(
  'policy/v1',
  'PodDisruptionBudget',
  { spec: { minAvailable: 1, selector } },
  { status: { currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0, expectedPods: 1, conditions: [condition] } },
);
const scaled = { scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'r' }, maxReplicas: 5 };
const value = { type: 'AverageValue', averageValue: '1' };
kind(
  'autoscaling/v1',
  'HorizontalPodAutoscaler',
  { spec: scaled },
  { name: 'v1', status: { currentReplicas: 1, desiredReplicas: 1 } },
);
kind(
  'autoscaling/v2',
  'HorizontalPodAutoscaler',
  { spec: scaled },
  { status: { currentReplicas: 1, desiredReplicas: 1, conditions: [condition] } },
);
more(
  'behavior',
  {
    spec: {
      behavior: {
        scaleUp: {
          stabilizationWindowSeconds: 1,
          selectPolicy: 'Max',
          policies: [{ type: 'Pods', value: 1, periodSeconds: 1 }],
        },
      },
    },
  },
  { update: false },
);
for (const metric of [
  { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } } },
  { type: 'ContainerResource', containerResource: { name: 'cpu', container: 'c', target: value } },
  { type: 'Pods', pods: { metric: { name: 'm', selector: plain }, target: value } },
  { type: 'Object', object: { describedObject: { kind: 'K', name: 'r' }, metric: { name: 'm' }, target: value } },
  { type: 'External', external: { metric: { name: 'm' }, target: value } },
])
  more(metric.type, { spec: { metrics: [metric] } }, { update: false, also: { 'spec.minReplicas': [0] } });
kind(rbac + '/v1', 'Role', { rules: [rule] }, { also: { 'metadata.name': ['a:b', '..', 'a%b'] } });
kind(rbac + '/v1', 'ClusterRole', { rules: [rule, { nonResourceURLs: ['/x'], verbs: ['get'] }] });
more('aggregated', { aggregationRule: { clusterRoleSelectors: [selector] } }, { update: false });
for (const name of ['RoleBinding', 'ClusterRoleBinding'])
  kind(
    rbac + '/v1',
    name,
    {
      roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'r' },
      subjects: [
        { kind: 'ServiceAccount', name: 's', namespace: 'n' },
        { kind: 'User', name: 'u' },
      ],
    },
    { also: { 'roleRef.kind': ['Role'] } },
  );
kind('scheduling.k8s.io/v1', 'PriorityClass', { value: 1 }, { also: { 'metadata.name': ['system-x'] } });
kind('node.k8s.io/v1', 'RuntimeClass', {
  handler: 'h',
  overhead: { podFixed: { cpu: '1' } },
  scheduling: { nodeSelector: labels, tolerations: [{ key: 'k', operator: 'Exists' }] },
});
kind('coordination.k8s.io/v1', 'Lease', {
  spec: { holderIdentity: 'h', leaseDurationSeconds: 5, renewTime: MT, leaseTransitions: 1 },
});
kind(
  'certificates.k8s.io/v1',
  'CertificateSigningRequest',
  {
    spec: {
      signerName: 'example.com/s',
      usages: ['client auth'],
      expirationSeconds: 600,
      request:
        'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlITk1IUUNBUUF3RWpFUU1BNEdBMVVFQXd3SGMyOXRaVzl1WlRCWk1CTUdCeXFHU000OUFnRUdDQ3FHU000OQpBd0VIQTBJQUJENWJERDM3Z3Rzd29EODZFUlFkaVozSmMzYjlBSlJmMkhMdmtXNG5pdzZDRDM2M3ZwbjV5YjU2CnVsZ1daTE5iNVRyQUprS1g4THFqcmlnNGdUck0wM1NnQURBS0JnZ3Foa2pPUFFRREFnTkpBREJHQWlFQWhaa3AKR2ViRXdGd05qcGwyWXpYQ1Axc0FWZ1g0ZVVjUDlDc0Z6eUJDQ1EwQ0lRREpoTWI5QkRka3pYYWdndTBXdE96SwpoMkV4blRhSzRLWHhUZ09WcExXM01nPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==',
    },
  },
  {
    ignore: /spec\.(extra|groups|uid)/,
    also: {
      'spec.signerName': [
        'kubernetes.io/legacy-unknown',
        'kubernetes.io/kubelet-serving',
        'kubernetes.io/x',
        'a/b',
        'a.b/c/d',
      ],
    },
    status: { conditions: [{ ...condition, type: 'Failed' }] },
  },
);
