import assert from 'node:assert/strict';
import { missingFeature, neededFeatures } from '../../../src/api/skein/node-features.js';
import { editsOf } from '../../../src/compose/deploy/plans/edits.js';
import { withOrigins } from '../../../src/compose/deploy/plans/origins.js';
import { objectsOf, translate } from '../../../src/compose/translate/translate.js';
import { environmentOf, expandAll } from '../../../src/node/kubelet/environment.js';
import { commandIn, withoutWords } from '../../../src/node/kubelet/hidden-words.js';
import { read, type Json } from './project.js';

const PLACES = {
  command: 'command: [serve, "${A}", "", "$$(PLAIN) $$$$"]',
  entrypoint: 'entrypoint: [start, "${A}"]',
  variable: 'environment: {PLAIN: x, "a b": "${A}"}',
  healthcheck: 'healthcheck: {test: "check ${A}"}',
  post_start: 'post_start: [{command: [hello, "${A}"]}]',
  pre_stop: 'pre_stop: [{command: [bye, "${A}"]}]',
  labels: 'labels: {password: "${A}"}, volumes: [/var/run/docker.sock:/var/run/docker.sock]',
  annotations: 'annotations: {key: "${A}"}',
  config: 'configs: [settings]',
};

function deployed(keys: string, A: string) {
  const compose = `{services: {web: {image: a, ${keys}}}, configs: {settings: {content: "\${A}"}}}`;
  const { project, files, warn } = read({ files: { 'compose.yaml': compose }, env: { A } });
  const translation = withOrigins(translate(project, files, { namespace: 'shop' }, warn), project);
  return { service: translation.services[0]!, objects: objectsOf(translation) as Json[] };
}

describe("the values of a project's files", () => {
  for (const [place, keys] of Object.entries(PLACES)) {
    it(`leave no trace outside Secrets, not even a hash, and still count as an edit: ${place}`, () => {
      const [one, other] = [deployed(keys, 'one'), deployed(keys, 'other')];
      const shown = ({ objects }: typeof one) => objects.map((object) => ({ ...object, data: undefined }));
      assert.deepEqual(shown(one), shown(other));
      assert.ok(one.objects.every(({ kind, data }) => kind === 'Secret' || data === undefined));
      assert.equal(editsOf(one.service, one.service.workload, one.objects).size, 0);
      assert.equal(editsOf(other.service, one.service.workload, one.objects).size, 1);
    });
  }

  it('reach the container as they are written, and add no variable', async () => {
    const value = '$(PLAIN) $$ é';
    const { service, objects } = deployed(Object.values(PLACES).join(), value);
    const { spec } = (service.workload as Json).spec.template;
    const [container] = spec.containers;
    const source: Json = {
      services: async () => [],
      secret: async (_: string, name: string) => objects.find(({ metadata }) => metadata.name === name),
    };
    const known = await environmentOf({ metadata: {}, spec } as Json, container, source, {} as Json);
    const { env, notes } = withoutWords(container, known);
    const { readinessProbe, lifecycle } = container;
    assert.deepEqual(Object.fromEntries(env), { PLAIN: 'x', 'a b': value });
    assert.deepEqual(expandAll([...container.command, ...container.args], known), [
      'start',
      value,
      'serve',
      value,
      '',
      '$(PLAIN) $$',
    ]);
    assert.deepEqual(
      [readinessProbe, lifecycle.postStart, lifecycle.preStop].map(({ exec }) => commandIn(notes, exec.command)),
      [
        ['/bin/sh', '-c', `check ${value}`],
        ['hello', value],
        ['bye', value],
      ],
    );
  });

  it("keep a pod from Kubernetes' own kubelet only if that would run a check or a hook wrongly", () => {
    const lacking = (keys: string, kubeletVersion: string) => {
      const { spec } = (deployed(keys, 'a').service.workload as Json).spec.template;
      return missingFeature(neededFeatures(spec), { nodeInfo: { kubeletVersion } } as Json)?.name;
    };
    assert.equal(lacking(PLACES.healthcheck, 'v1.36.0'), 'HiddenWords');
    assert.equal(lacking(PLACES.healthcheck, 'v1.36.0+skein'), undefined);
    assert.equal(lacking(PLACES.command, 'v1.36.0'), undefined);
  });

  it('stay annotations if their keys have a prefix', () => {
    const { service } = deployed('labels: {prometheus.io/port: "${A}"}', '9000');
    assert.equal((service.workload as Json).spec.template.metadata.annotations['prometheus.io/port'], '9000');
  });
});
