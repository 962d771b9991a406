import assert from 'node:assert/strict';
import { applyDefaults } from '../../../../../src/api/defaults/defaults.js';
import type { KubeObject } from '../../../../../src/api/object.js';
import { CONTROLLERREVISIONS, DAEMONSETS, NODES, PODS, STATEFULSETS } from '../../../../../src/api/resource.js';
import type { ControllerRevision } from '../../../../../src/api/types/apps-v1.js';
import type { PodTemplateSpec } from '../../../../../src/api/types/core-v1.js';
import { normal } from '../../../../../src/control/controllers/template-meaning.js';
import { dataOf, type RevisionData } from '../../../../../src/control/controllers/controllerrevision/data.js';
import { daemonSetController } from '../../../../../src/control/controllers/daemonset/controller.js';
import { statefulSetController } from '../../../../../src/control/controllers/statefulset/controller.js';
import { harness, runPod, template, type Harness } from '../harness.js';

const KINDS = [
  { kind: 'StatefulSet', resource: STATEFULSETS, start: statefulSetController },
  { kind: 'DaemonSet', resource: DAEMONSETS, start: daemonSetController },
] as const;

const rich: PodTemplateSpec = {
  metadata: { labels: { app: 'web' } },
  spec: {
    volumes: [
      { name: 'work', ephemeral: { volumeClaimTemplate: { spec: { accessModes: ['ReadWriteOnce'] } } } },
      { name: 'all', projected: { defaultMode: 420 } },
    ],
    containers: [
      {
        name: 'app',
        image: 'app:1',
        env: [
          { name: 'CPU', valueFrom: { resourceFieldRef: { resource: 'limits.cpu' } } },
          { name: 'A', value: 'b' },
        ],
      },
    ],
  },
};

/** As Go wrote it before Kubernetes 1.34. */
const withNullTime = ({ spec }: RevisionData) => ({
  spec: { template: { ...spec.template, metadata: { creationTimestamp: null, ...spec.template.metadata } } },
});

const EARLIER_FORMS = [
  [
    'they have the template as it was and the directive last',
    { spec: { template: { ...template(), $patch: 'replace' } } },
  ],
  ['they have a null creation time', withNullTime(dataOf(template()))],
] as const;

describe('revisions of templates', () => {
  it('hold the bytes that Go writes', () => {
    assert.equal(
      JSON.stringify(dataOf(rich)),
      '{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"app":"web"}},"spec":{' +
        '"containers":[{"env":[{"name":"CPU","valueFrom":{"resourceFieldRef":{"divisor":"0","resource":"limits.cpu"}}},' +
        '{"name":"A","value":"b"}],"image":"app:1","name":"app","resources":{}}],"volumes":[{"ephemeral":{' +
        '"volumeClaimTemplate":{"metadata":{},"spec":{"accessModes":["ReadWriteOnce"],"resources":{}}}},' +
        '"name":"work"},{"name":"all","projected":{"defaultMode":420,"sources":null}}]}}}}',
    );
  });

  it('have the same hash with a null creation time', () => {
    assert.deepEqual(normal(dataOf(rich)), normal(withNullTime(dataOf(rich))));
  });

  for (const { kind, resource, start } of KINDS) {
    describe(`of a ${kind}`, () => {
      let h: Harness;
      beforeEach(() => {
        h = harness();
      });
      afterEach(() => h.stop());

      for (const [form, data] of EARLIER_FORMS)
        it(`roll nothing out after an upgrade that fills in more defaults, if ${form}`, async () => {
          await h.client.create(NODES, {
            metadata: { name: 'node-1' },
            status: { conditions: [{ type: 'Ready', status: 'True' }] },
          } as KubeObject);
          const owner = {
            apiVersion: 'apps/v1',
            kind,
            metadata: { namespace: 'ns', name: 'web' },
            spec: { selector: { matchLabels: { app: 'web' } }, template: template() },
          };
          await h.client.create<KubeObject>(resource, owner);
          await h.run(start(h));
          await h.clock.advance(50);
          const [pod] = h.client.all(PODS);
          assert.ok(pod);
          await runPod(h, pod, true);
          await h.clock.advance(50);
          const [revision] = h.client.all(CONTROLLERREVISIONS);
          assert.ok(revision);
          await h.stop();

          await h.client.update(CONTROLLERREVISIONS, { ...revision, data } as unknown as ControllerRevision);
          const defaulted = applyDefaults({ group: 'apps', version: 'v1', kind }, structuredClone(owner) as KubeObject);
          const { spec } = defaulted as unknown as { spec: { template: PodTemplateSpec } };
          assert.notDeepEqual(spec.template, template());
          await h.client.patch<KubeObject>(resource, 'ns', 'web', 'merge', { spec: { template: spec.template } });

          const next = harness(2, h.client, h.clock);
          await next.run(start(next));
          await next.clock.advance(60_000);
          assert.deepEqual(
            next.client.all(PODS).map(({ metadata }) => [metadata.uid, metadata.deletionTimestamp]),
            [[pod.metadata.uid, undefined]],
          );
          assert.equal(next.client.all(CONTROLLERREVISIONS).length, 1);
          await next.stop();
        });
    });
  }
});
