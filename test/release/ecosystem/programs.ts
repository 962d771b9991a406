/**
 * Argo CD, Traefik, Prometheus and kube-scheduler as pods. The lab has no registry, so they share an almost empty image
 * and mount their programs. Each reaches the API through `default/kubernetes`, with a service account token.
 */
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import type { Json } from '../../e2e/harness/api.js';
import { must } from '../../e2e/harness/command.js';
import { ROOT, type Lab } from '../../e2e/harness/lab.js';

const IMAGE = 'programs:1';
const RBAC = 'rbac.authorization.k8s.io';
export const GATEWAY = 'gateway.networking.k8s.io/v1';

/** `id` is `namespace/name` or `name`. */
export function object(apiVersion: string, kind: string, id: string, { metadata, ...rest }: Json = {}): Json {
  const [name, namespace] = id.split('/').toReversed();
  return { apiVersion, kind, metadata: { name, namespace, ...metadata }, ...rest };
}

export async function importImage(lab: Lab, folder: string): Promise<void> {
  for (const name of ['etc', 'tmp']) await mkdir(join(folder, name), { recursive: true });
  for (const name of ['bin', 'lib', 'lib64']) await symlink(`usr/${name}`, join(folder, name));
  await writeFile(join(folder, 'etc/passwd'), 'root:x:0:0::/tmp:/bin/sh\n');
  await must('tar', ['-C', folder, '-cf', `${folder}.tar`, '.']);
  await lab.docker(1, 'import', `${folder}.tar`, IMAGE);
}

const account = (name: string, ...roles: string[]) => [
  object('v1', 'Namespace', name),
  object('v1', 'ServiceAccount', `${name}/${name}`),
  ...roles.map((role) =>
    object(`${RBAC}/v1`, 'ClusterRoleBinding', `${name}:${role}`, {
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: role },
      subjects: [{ kind: 'ServiceAccount', namespace: name, name }],
    }),
  ),
];

const argoDefinition = (kind: string, plural = `${kind.toLowerCase()}s`) =>
  object('apiextensions.k8s.io/v1', 'CustomResourceDefinition', `${plural}.argoproj.io`, {
    spec: {
      group: 'argoproj.io',
      scope: 'Namespaced',
      names: { kind, plural },
      versions: [
        {
          name: 'v1alpha1',
          served: true,
          storage: true,
          schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
        },
      ],
    },
  });

/** All stay on h1 whatever happens, so that the same processes see every fault. */
export async function programs(tools: string, repository: string): Promise<Json[]> {
  const mounts = Object.entries({ usr: '/usr', tools: dirname(tools), repository });
  const container = (name: string, line: string, env: Record<string, string> = {}) => ({
    name,
    image: IMAGE,
    command: `/tools/bin/${line}`.split(' '),
    env: Object.entries({ PATH: '/usr/bin:/tools/bin', ...env }).map(([key, value]) => ({ name: key, value })),
    volumeMounts: ['config', ...mounts.map(([key]) => key)].map((key) => ({
      name: key,
      mountPath: `/${key}`,
      readOnly: true,
    })),
  });
  const pod = (namespace: string, name: string, ...containers: object[]) =>
    object('v1', 'Pod', `${namespace}/${name}`, {
      metadata: { labels: { role: 'program' } },
      spec: {
        nodeName: 'h1',
        tolerations: [{ operator: 'Exists' }],
        serviceAccountName: name,
        containers,
        volumes: [
          { name: 'config', configMap: { name, optional: true } },
          ...mounts.map(([key, path]) => ({ name: key, hostPath: { path } })),
        ],
      },
    });
  const argo = (name: string, flags: string) =>
    container(name, `argocd --redis=127.0.0.1:6379 ${flags}`, {
      ARGOCD_BINARY_NAME: `argocd-${name}`,
      ARGOCD_GPG_ENABLED: 'false',
    });
  const ofArgo = { metadata: { labels: { 'app.kubernetes.io/part-of': 'argocd' } } };

  const monitoring = parseAllDocuments(await readFile(join(ROOT, 'config/monitoring/prometheus.yaml'), 'utf8')).map(
    (one): Json => one.toJS(),
  );
  const { data } = monitoring.find(({ kind }) => kind === 'ConfigMap');
  const webJob = { job_name: 'web', kubernetes_sd_configs: [{ role: 'pod', namespaces: { names: ['default'] } }] };
  data['prometheus.yml'] = `${data['prometheus.yml'].replace('30s', '10s')}  - ${JSON.stringify(webJob)}\n`;

  return [
    ...account('argocd', 'cluster-admin'),
    argoDefinition('Application'),
    argoDefinition('AppProject'),
    object('v1', 'ConfigMap', 'argocd/argocd-cm', ofArgo),
    object('v1', 'Secret', 'argocd/argocd-secret', { ...ofArgo, stringData: { 'server.secretkey': 'test' } }),
    pod(
      'argocd',
      'argocd',
      container('redis', 'redis-server --bind 127.0.0.1 --dir /tmp'),
      argo('repo-server', '--revision-cache-expiration=3s'),
      argo(
        'application-controller',
        '--repo-server=127.0.0.1:8081 --app-resync=5 --app-resync-jitter=0 --self-heal-timeout-seconds=5',
      ),
    ),

    ...account('traefik', 'cluster-admin'),
    object('networking.k8s.io/v1', 'IngressClass', 'traefik', {
      spec: { controller: 'traefik.io/ingress-controller' },
    }),
    object(GATEWAY, 'GatewayClass', 'traefik', { spec: { controllerName: 'traefik.io/gateway-controller' } }),
    object(GATEWAY, 'Gateway', 'default/traefik', {
      spec: { gatewayClassName: 'traefik', listeners: [{ name: 'web', port: 8000, protocol: 'HTTP' }] },
    }),
    pod(
      'traefik',
      'traefik',
      container(
        'traefik',
        'traefik --global.checknewversion=false --api.insecure --entrypoints.web.address=:8000 ' +
          '--providers.kubernetesgateway --providers.kubernetesingress.ingressendpoint.ip=192.0.2.1',
      ),
    ),

    ...monitoring.filter(({ kind }) => kind !== 'Deployment'),
    pod(
      'monitoring',
      'prometheus',
      container('prometheus', 'prometheus --config.file=/config/prometheus.yml --storage.tsdb.path=/tmp/data'),
    ),

    ...account('scheduler', 'system:kube-scheduler', 'system:volume-scheduler'),
    object('v1', 'ConfigMap', 'scheduler/scheduler', {
      data: {
        config: JSON.stringify({
          apiVersion: 'kubescheduler.config.k8s.io/v1',
          kind: 'KubeSchedulerConfiguration',
          profiles: [{ schedulerName: 'upstream' }],
        }),
      },
    }),
    pod('scheduler', 'scheduler', container('scheduler', 'kube-scheduler --config=/config/config --secure-port=0')),
  ];
}
