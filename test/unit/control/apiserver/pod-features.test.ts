import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import { NAMESPACES, NODES, PODS, type ResourceRef } from '../../../../src/api/resource.js';
import type { ResourceQuota } from '../../../../src/api/types/core-v1.js';
import type { InProcessClient } from '../../../../src/control/apiserver/client.js';
import { setUp } from './setup.js';

const core = (resource: string, kind: string): ResourceRef => ({
  group: '',
  version: 'v1',
  resource,
  kind,
  namespaced: true,
});
const QUOTAS = core('resourcequotas', 'ResourceQuota');
const metadata = { name: 'p', namespace: 'default' };
const sized = (cpu: string, memory = '64Mi') => ({ requests: { cpu, memory }, limits: { cpu, memory } });
const web = (more: object = {}) => ({ name: 'web', image: 'web:1', ...more });

describe('pods of Kubernetes 1.36 in the API', () => {
  let client: InProcessClient;
  beforeEach(async () => {
    ({ client } = await setUp());
  });

  const create = (spec: object, more: object = {}) =>
    client.create(PODS, { metadata: { ...metadata, ...more }, spec: { containers: [web()], ...spec } });
  const patch = (body: object, subresource = '') =>
    client.patch(PODS, 'default', 'p', 'strategic', body, subresource ? { subresource } : {});
  const resize = (resources: object) => patch({ spec: { containers: [{ name: 'web', resources }] } }, 'resize');
  const createNode = (status: object, labels = {}) => client.create(NODES, { metadata: { name: 'a', labels }, status });
  const nodeInfo = (kubeletVersion: string) => ({ nodeInfo: { kubeletVersion } });

  it('count changes of the spec in their generation', async () => {
    assert.equal((await create({}, { generation: 7 })).metadata.generation, 1);
    assert.equal((await patch({ metadata: { labels: { a: 'b' } } })).metadata.generation, 1);
    assert.equal((await patch({ spec: { activeDeadlineSeconds: 5 } })).metadata.generation, 2);
    const debug = { spec: { ephemeralContainers: [{ name: 'debug', image: 'web:1' }] } };
    assert.equal((await patch(debug, 'ephemeralcontainers')).metadata.generation, 3);
  });

  describe('pods/resize', () => {
    it('changes resources and nothing else, which the pod itself does not', async () => {
      await create({ containers: [web({ resources: sized('100m') })] });
      const wanted = {
        metadata: { labels: { a: 'b' } },
        spec: { containers: [web({ image: 'web:2', resources: sized('200m') })] },
      };
      await assert.rejects(patch(wanted), /pod updates may not change fields/);
      const resized = await patch(wanted, 'resize');
      const { image, resources } = resized.spec!.containers[0]!;
      assert.deepEqual(
        [image, resources, resized.metadata.labels, resized.metadata.generation],
        ['web:1', sized('200m'), undefined, 2],
      );
    });

    it('keeps the QoS class, the limits, the containers and other resources', async () => {
      await create({ containers: [web({ resources: { requests: { cpu: '1' }, limits: { cpu: '2' } } })] });
      await assert.rejects(resize(sized('1')), /Pod QOS Class may not change/);
      const resizePolicy = [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }];
      await assert.rejects(patch({ spec: { containers: [web({ resizePolicy })] } }, 'resize'), /are mutable/);
      await assert.rejects(resize({ limits: null }), /resource limits cannot be removed/);
      await assert.rejects(
        resize({ requests: { 'ephemeral-storage': '1Gi' } }),
        /only cpu and memory resources are mutable/,
      );
      await assert.rejects(
        patch({ spec: { containers: [web({ name: 'more' })] } }, 'resize'),
        /may not be added or removed/,
      );
    });

    it('is refused where the node could not do it', async () => {
      await createNode({ allocatable: { cpu: '2', memory: '1Gi' }, ...nodeInfo('v1.36.4+skein') });
      await create({ nodeName: 'a', containers: [web({ resources: sized('100m') })] });
      await assert.rejects(resize(sized('3')), /enough allocatable resources: cpu, requested: 3000, allocatable: 2000/);
      await assert.rejects(patch({ spec: { resources: sized('1') } }, 'resize'), /requires features InPlacePodLevel/);
      const running = {
        name: 'web',
        image: 'web:1',
        imageID: '',
        ready: true,
        restartCount: 0,
        state: { running: {} },
      };
      await patch({ status: { containerStatuses: [running] } }, 'status');
      await assert.rejects(resize(sized('200m')), /node without support for resize/);
    });

    it('is held to LimitRanges, and charged to quotas', async () => {
      await client.create(QUOTAS, { metadata, spec: { hard: { 'limits.cpu': '1' } } });
      const status = { hard: { 'limits.cpu': '1' }, used: { 'limits.cpu': '0' } };
      await client.patch(QUOTAS, 'default', 'p', 'merge', { status }, { subresource: 'status' });
      await create({ containers: [web({ resources: sized('100m') })] });
      await resize(sized('300m'));
      assert.equal(
        (await client.get(QUOTAS as ResourceRef<ResourceQuota>, 'default', 'p')).status?.used?.['limits.cpu'],
        '300m',
      );
      await assert.rejects(resize(sized('1100m')), /exceeded quota: p, requested: limits.cpu=800m/);
      const limits = [{ type: 'Container', max: { cpu: '500m' } }];
      await client.create(core('limitranges', 'LimitRange'), { metadata, spec: { limits } });
      await assert.rejects(resize(sized('600m')), /maximum cpu usage per Container is 500m/);
    });
  });

  it("request what their containers do, or their limits, and are classed by the pod's resources", async () => {
    const limits = { cpu: '1', memory: '1Gi' };
    assert.equal((await create({ resources: { limits } })).status?.qosClass, 'Guaranteed');
    const { spec, status } = await create(
      { resources: { limits }, containers: [web({ resources: { requests: { cpu: '100m' } } })] },
      { name: 'q' },
    );
    assert.deepEqual([spec?.resources?.requests, status?.qosClass], [{ cpu: '100m', memory: '1Gi' }, 'Burstable']);
  });

  it('get the values of matchLabelKeys in their selectors', async () => {
    const term = { topologyKey: 'zone', labelSelector: {}, matchLabelKeys: ['hash', 'absent'] };
    const { spec } = await create(
      {
        affinity: {
          podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ ...term, labelSelector: {} }] },
        },
        topologySpreadConstraints: [{ ...term, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }],
      },
      { labels: { hash: 'x' } },
    );
    const merged = { matchExpressions: [{ key: 'hash', operator: 'In', values: ['x'] }] };
    assert.deepEqual(spec?.topologySpreadConstraints?.[0]?.labelSelector, merged);
    assert.deepEqual(
      spec?.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.[0]?.labelSelector,
      merged,
    );
  });

  describe('on their node', () => {
    const bind = () => {
      const binding = { apiVersion: 'v1', kind: 'Binding', metadata, target: { name: 'a' } } as KubeObject;
      return client.create(core('bindings', 'Binding'), binding);
    };

    it('get its zone and region as labels', async () => {
      const zone = { 'topology.kubernetes.io/zone': 'z1' };
      await createNode({}, { ...zone, other: 'label' });
      await create({});
      await bind();
      assert.deepEqual((await client.get(PODS, 'default', 'p')).metadata.labels, zone);
      assert.deepEqual((await create({ nodeName: 'a' }, { name: 'q' })).metadata.labels, zone);
    });

    it('are refused if its release would ignore a setting', async () => {
      await createNode(nodeInfo('v1.32.3+skein'));
      await create({ hostUsers: false });
      await assert.rejects(bind(), /older kubelet, which does not support hostUsers: false/);
      await assert.rejects(create({ nodeName: 'a', hostUsers: false }, { name: 'q' }), /older kubelet/);
    });
  });

  describe('under Pod Security', () => {
    const enforce = (level: string, version: string) => {
      const labels = {
        'pod-security.kubernetes.io/enforce': level,
        'pod-security.kubernetes.io/enforce-version': version,
      };
      return client.patch(NAMESPACES, '', 'default', 'merge', { metadata: { labels } });
    };

    it('may not probe other hosts since 1.34', async () => {
      const spec = { containers: [web({ livenessProbe: { tcpSocket: { host: '192.0.2.1', port: 80 } } })] };
      await enforce('baseline', 'v1.34');
      await assert.rejects(create(spec), /container "web" uses probe or lifecycle host "192.0.2.1"/);
      await enforce('baseline', 'v1.33');
      await create(spec);
    });

    it('may be root in a user namespace since 1.35, and unmask /proc there at baseline only', async () => {
      const securityContext = {
        runAsUser: 0,
        allowPrivilegeEscalation: false,
        capabilities: { drop: ['ALL'] },
        seccompProfile: { type: 'RuntimeDefault' },
      };
      const root = { hostUsers: false, containers: [web({ securityContext })] };
      const unmasked = {
        hostUsers: false,
        containers: [web({ securityContext: { ...securityContext, procMount: 'Unmasked' } })],
      };
      await enforce('restricted', 'v1.34');
      await assert.rejects(create(root), /runAsUser=0/);
      await enforce('restricted', 'latest');
      await assert.rejects(create({ ...root, hostUsers: true }), /runAsUser=0/);
      await assert.rejects(create(unmasked), /procMount/);
      await create(root);
      await enforce('baseline', 'latest');
      await create(unmasked, { name: 'q' });
    });
  });

  const rules = [{ action: 'Restart', exitCodes: { operator: 'In', values: [1] } }];
  const fileKeyRef = { volumeName: 'v', path: 'env', key: 'A' };
  const invalid: readonly (readonly [spec: object, message: string])[] = [
    [{ containers: [web({ restartPolicyRules: rules })] }, 'must specify restartPolicy when restart rules are used'],
    [
      {
        restartPolicy: 'Never',
        containers: [web({ resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }] })],
      },
      "must be 'NotRequired'",
    ],
    [{ containers: [web({ securityContext: { procMount: 'Unmasked' } })] }, '`hostUsers` must be false'],
    [{ hostUsers: false, hostPID: true }, '`hostUsers` is false'],
    [{ hostnameOverride: 'a.b', hostNetwork: true }, 'may not be specified when hostNetwork is true'],
    [{ volumes: [{ name: 'v', image: {} }] }, 'image.reference: Required value'],
    [
      {
        volumes: [{ name: 'v', hostPath: { path: '/' } }],
        containers: [web({ env: [{ name: 'A', valueFrom: { fileKeyRef } }] })],
      },
      'must be of type emptyDir',
    ],
    [
      {
        volumes: [{ name: 'v' }],
        containers: [web({ volumeMounts: [{ name: 'v', mountPath: '/v', recursiveReadOnly: 'Enabled' }] })],
      },
      'when readOnly is true',
    ],
    [{ resources: sized('1'), containers: [web({ resources: sized('2') })] }, 'aggregate container requests of 2'],
    [{ resources: { limits: { 'ephemeral-storage': '1Gi' } } }, 'Unsupported value: "ephemeral-storage"'],
  ];
  for (const [spec, message] of invalid) {
    it(`are invalid: ${message}`, () =>
      assert.rejects(create(spec), (error: Error) => error.message.includes(message)));
  }
});
