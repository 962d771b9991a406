/** Texts and cases are those of Kubernetes. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../../../src/api/object.js';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { warningsFor } from '../../../../src/api/warnings/warnings.js';

const registry = KindRegistry.load();
const RESOURCES: Readonly<Record<string, string>> = { Ingress: 'ingresses' };
const warnings = (group: string, kind: string, body: object, old?: object) =>
  warningsFor(
    registry.find(group, 'v1', RESOURCES[kind] ?? `${kind.toLowerCase()}s`) ?? assert.fail(kind),
    { metadata: { name: 'a' }, ...body } as KubeObject,
    old && ({ metadata: { name: 'a' }, ...old } as KubeObject),
  );
const pod = (spec: object, metadata = {}) => ({
  metadata: { name: 'a', ...metadata },
  spec: { containers: [{ name: 'c' }], ...spec },
});

const PODS: readonly [what: string, spec: object, warning: string][] = [
  [
    'a variable that is defined twice',
    {
      containers: [
        {
          name: 'c',
          env: [
            { name: 'A', value: '1' },
            { name: 'A', value: '2' },
          ],
        },
      ],
    },
    'spec.containers[0].env[1]: hides previous definition of "A", which may be dropped when using apply',
  ],
  [
    'parts of a byte',
    { containers: [{ name: 'c', resources: { limits: { memory: '100m' } } }] },
    'spec.containers[0].resources.limits[memory]: fractional byte value "100m" is invalid, must be an integer',
  ],
  [
    'a label of nodes that was renamed',
    { nodeSelector: { 'beta.kubernetes.io/os': 'linux' } },
    'spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead',
  ],
  [
    'a constraint on no pod',
    { topologySpreadConstraints: [{ maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' }] },
    'spec.topologySpreadConstraints[0].labelSelector: a null labelSelector results in matching no pod',
  ],
  [
    'a volume that nobody mounts any more',
    { volumes: [{ name: 'v', rbd: {} }] },
    'spec.volumes[0].rbd: deprecated in v1.28, non-functional in v1.31+',
  ],
  [
    'files in each other’s place',
    {
      volumes: [
        {
          name: 'v',
          configMap: {
            name: 'm',
            items: [
              { key: 'a', path: 'x' },
              { key: 'b', path: 'x/y' },
            ],
          },
        },
      ],
    },
    'volume "v" (ConfigMap "m"): overlapping paths: "x/y" with "x"',
  ],
  [
    'one port twice',
    {
      containers: [
        { name: 'a', ports: [{ containerPort: 80 }] },
        { name: 'b', ports: [{ containerPort: 80 }] },
      ],
    },
    'spec.containers[1].ports[0]: duplicate port definition with spec.containers[0].ports[0]',
  ],
  [
    'a secret twice',
    { imagePullSecrets: [{ name: 's' }, { name: 's' }] },
    'spec.imagePullSecrets[1].name: duplicate name "s"',
  ],
];

describe('warnings', () => {
  for (const [what, spec, warning] of PODS) {
    it(`tell of ${what}, in pods and in templates`, () => {
      assert.deepEqual(warnings('', 'Pod', pod(spec)), [warning]);
      assert.deepEqual(warnings('apps', 'Deployment', { spec: { template: pod(spec) } }), [
        warning.startsWith('spec') ? warning.replaceAll(/(?<= with )spec|^spec/g, 'spec.template.spec') : warning,
      ]);
    });
  }

  it('tell nothing of what is fine, or has been told', () => {
    const builds = [
      { name: 'PATH', value: '/bin' },
      { name: 'PATH', value: '/opt:$(PATH)' },
    ];
    assert.deepEqual(warnings('', 'Pod', pod({ containers: [{ name: 'c', env: builds }] })), []);
    const [, spec] = PODS[0] ?? [];
    assert.deepEqual(warnings('', 'Pod', pod(spec ?? {}), pod({})), []);
    const set = { metadata: { name: 'a', generation: 1 }, spec: { template: pod(spec ?? {}) } };
    assert.deepEqual(warnings('apps', 'DaemonSet', set, set), []);
    assert.equal(warnings('apps', 'DaemonSet', set, { metadata: { name: 'a', generation: 0 } }).length, 1);
  });

  it('tell of names that are no host names', () => {
    assert.deepEqual(warnings('', 'Pod', pod({}, { name: 'a.b' })), [
      "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: [must not contain dots]",
    ]);
  });

  it('tell of a TLS Secret that holds no certificate', () => {
    assert.deepEqual(warnings('', 'Secret', { type: 'kubernetes.io/tls', data: { 'tls.crt': '', 'tls.key': '' } }), [
      'tls: failed to find any PEM data in certificate input',
    ]);
  });

  it('tell of Services, claims and Ingresses', () => {
    assert.deepEqual(
      warnings('', 'Service', { spec: { type: 'ClusterIP', externalName: 'a.b', externalIPs: ['2001:DB8::1'] } }),
      [
        'spec.externalIPs[0]: IPv6 address "2001:DB8::1" should be in RFC 5952 canonical format ("2001:db8::1")',
        'spec.externalName is ignored when spec.type is not "ExternalName"',
        'spec.externalIPs is deprecated and may no longer be implemented in some clusters',
      ],
    );
    assert.deepEqual(
      warnings('', 'PersistentVolumeClaim', { spec: { resources: { requests: { storage: '1500m' } } } }),
      ['spec.resources.requests[storage]: fractional byte value "1500m" is invalid, must be an integer'],
    );
    const annotations = { 'kubernetes.io/ingress.class': 'nginx' };
    assert.deepEqual(warnings('networking.k8s.io', 'Ingress', { metadata: { name: 'a', annotations } }), [
      `annotation "kubernetes.io/ingress.class" is deprecated, please use 'spec.ingressClassName' instead`,
    ]);
  });
});
