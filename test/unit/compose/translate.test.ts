import assert from 'node:assert/strict';
import { seededRandom } from '../../../src/base/random.js';
import { invocationOf } from '../../../src/compose/translate/builds.js';
import { dataNames } from '../../../src/compose/translate/data-names.js';
import type { TranslateOptions } from '../../../src/compose/translate/translate.js';
import { expand } from '../../../src/node/kubelet/environment.js';
import { translated, type Json } from './project.js';

const web = (...lines: string[]) =>
  `services:\n  web:\n    image: web\n${lines.map((line) => `    ${line}\n`).join('')}`;
const refuses = (compose: string, message: RegExp) =>
  assert.throws(() => translated(compose), { code: 'ERR_COMPOSE', message });

describe('translating a Compose project', () => {
  it('names every key that it does not translate, with its line', () => {
    refuses(
      web('restrat: always', 'deploy: {replica: 2}'),
      /^compose.yaml:4: services.web.restrat: .*\ncompose.yaml:5: services.web.deploy.replica: /,
    );
    refuses(
      web('volumes_from: [db]'),
      /^compose.yaml:4: services.web.volumes_from\[0\]: the service "db" is not defined$/,
    );
    refuses(
      web('network_mode: service:vpn'),
      /^compose.yaml:4: services.web.network_mode: the service "vpn" is not defined$/,
    );
    refuses(web('volumes: [data:/data]'), /"data" is not defined in the top-level volumes/);
    refuses(web('depends_on: [web]'), /depends_on forms a cycle: web -> web/);
    assert.deepEqual(translated(web('x-mine: 1', 'logging: {driver: none}')).warnings, [
      'compose.yaml:5: services.web.logging: has no effect: the node keeps and rotates logs',
    ]);
  });

  it('keeps dollar signs from the kubelet in manifests', () => {
    const { args, env } = translated(
      web('command: [echo, "$$(A) $$$$ $$A"]', 'environment: {"a b": "$$(A)"}'),
      {},
      { isExported: true },
    ).container('web');
    assert.deepEqual(
      [args[1], env[0].value].map((text) => expand(text, () => 'expanded')),
      ['$(A) $$ $A', '$(A)'],
    );
  });

  describe('the names of variables and files', () => {
    const objects = (value: string, text: string, options: Partial<TranslateOptions> = {}) =>
      translated(web(`environment: [A=${value}]`, 'volumes: [./a.conf:/a.conf:ro]'), { 'a.conf': text }, options)
        .objects;
    const after = (live: Json[], seed: number) => ({ dataNames: dataNames(live, seededRandom(seed)) });
    const withoutData = (all: Json[]) => all.map((one) => ({ ...one, data: undefined }));

    it('tell nothing of their content, and neither does any other object', () => {
      assert.deepEqual(withoutData(objects('1', 'x')), withoutData(objects('2', 'y')));
      assert.deepEqual(withoutData(objects('1', 'x', after([], 1))), withoutData(objects('2', 'y', after([], 1))));
    });

    it('change exactly when the content does', () => {
      const live = objects('1', 'x', after([], 1));
      const renamed = (value: string, text: string) =>
        objects(value, text, after(live, 2))
          .filter((one, index) => one.metadata.name !== live[index].metadata.name)
          .map(({ kind }) => kind);
      assert.deepEqual(objects('1', 'x', after(live, 2)), live);
      assert.deepEqual([renamed('2', 'x'), renamed('1', 'y')], [['Secret'], ['Secret']]);
    });
  });

  it('refuses services and volumes whose objects would have the same name, also across profiles', () => {
    const twins = /^compose.yaml:1: the services "a_b" and "a-b" would both be named a-b; rename one$/;
    refuses('services: {a_b: {image: a}, a-b: {image: a}}', twins);
    refuses('services: {a_b: {image: a}, a-b: {image: a, profiles: [other]}}', twins);
    refuses(`${web('volumes: [a_b:/a]')}volumes: {a_b: , old: {name: a-b}}`, /the volumes "a_b" and "a-b" would both/);
  });

  it("keeps build arguments off Docker's command line, unless they would change how Docker runs", () => {
    const args =
      '{TOKEN: one, SSH_PRIVATE_KEY: two, https_proxy: three, PATH: /opt, DOCKER_HOST: other, a.b: c, UNSET: }';
    const [build] = translated(web(`build: {args: ${args}}`)).translation.builds;
    const shell = { PATH: '/bin', TOKEN: 'old', https_proxy: 'three' };
    const invocation = invocationOf(build!, shell);
    assert.deepEqual(
      invocation.args
        .filter((word) => word.startsWith('--build-arg='))
        .map((word) => word.slice('--build-arg='.length)),
      ['TOKEN', 'SSH_PRIVATE_KEY', 'https_proxy', 'PATH=/opt', 'DOCKER_HOST=other', 'a.b=c'],
    );
    assert.deepEqual(invocation.env, { ...shell, TOKEN: 'one', SSH_PRIVATE_KEY: 'two' });
    assert.deepEqual(invocation.exposed, ['PATH', 'DOCKER_HOST', 'a.b']);
  });

  it('never runs two versions of a service that writes to a volume, unless told to', () => {
    const kinds = (...lines: string[]) => {
      const { workload, all } = translated(`${web(...lines)}volumes: {data: {x-skein: {storage_class: other}}}`);
      return [workload('web').kind, all('PersistentVolumeClaim')[0].spec.accessModes[0]];
    };
    assert.deepEqual(kinds('volumes: [data:/data]'), ['StatefulSet', 'ReadWriteOnce']);
    assert.deepEqual(kinds('volumes: [data:/data:ro]'), ['Deployment', 'ReadWriteMany']);
    assert.deepEqual(kinds('volumes: [data:/data]', 'deploy: {update_config: {order: start-first}}'), [
      'Deployment',
      'ReadWriteMany',
    ]);
    assert.deepEqual(kinds('volumes: [data:/data]', 'restart: "no"'), ['Job', 'ReadWriteOnce']);
  });

  it('makes a volume of a missing directory, and keeps it one when files appear there', () => {
    const compose = web('volumes: [./data:/data]');
    const { name } = translated(compose).all('PersistentVolumeClaim')[0].metadata;
    assert.notEqual(translated(compose, { 'data/a': 'a' }).all('PersistentVolumeClaim')[0].metadata.name, name);
    assert.equal(
      translated(compose, { 'data/a': 'a' }, { claims: [{ metadata: { name } }] }).pod('web').volumes[0]
        .persistentVolumeClaim.claimName,
      name,
    );
  });

  it('splits directories and files over several objects, up to a limit', () => {
    const compose = web('volumes: [./site:/site:ro]');
    const big = 'x'.repeat(600_000);
    assert.equal(translated(compose, { 'site/a': big, 'site/b/c': big }).all('Secret').length, 2);
    const { sources } = translated(compose, { 'site/a': big + big }).pod('web').volumes[0].projected;
    assert.deepEqual(
      sources.map(({ secret }: Json) => secret.items[0].path),
      ['a', 'a.skein-part-1'],
    );
    assert.throws(
      () => translated(compose, { 'site/a': big.repeat(30) }),
      /site\/a the project mounts more than 16 MiB/,
    );
  });

  it("publishes a port of the loopback address only on the pod's machine", () => {
    const { all, warnings, container } = translated(web('ports: ["127.0.0.1:5433:5432", "8080:80"]'));
    assert.deepEqual(all('Service')[1].spec.ports, [{ name: 'tcp-8080', port: 8080, protocol: 'TCP', targetPort: 80 }]);
    assert.deepEqual(container('web').ports, [
      { containerPort: 5432, protocol: 'TCP', hostIP: '127.0.0.1', hostPort: 5433 },
    ]);
    assert.match(warnings.join(), /a port on 127.0.0.1 is open only on the machine that runs the pod/);
  });

  it('publishes a host name with a certificate', () => {
    const [{ metadata, spec }] = translated(web('expose: [3000]', 'x-skein: {host: shop.example.com}')).all('Ingress');
    assert.equal(metadata.annotations['kubernetes.io/tls-acme'], 'true');
    assert.deepEqual(spec.tls, [{ hosts: ['shop.example.com'], secretName: 'web-tls' }]);
    assert.deepEqual(spec.rules[0].http.paths[0].backend.service, { name: 'web', port: { number: 3000 } });
  });

  it('admits only the services that share a network', () => {
    const { all } = translated(`services:
  web: {image: a, networks: [front]}
  api: {image: a, networks: [front, back]}
  db: {image: a, networks: [back]}
networks: {front: , back: {internal: true}}`);
    const summary = ({ metadata, spec }: Json) =>
      `${metadata.name} ${spec.policyTypes} ${spec.ingress[0].from[0].podSelector.matchExpressions?.[0].values ?? 'all'}`;
    assert.deepEqual(all('NetworkPolicy').map(summary), [
      'web Ingress web,api',
      'api Ingress all',
      'db Ingress,Egress api,db',
    ]);
  });

  it('requests devices and reserves nothing for a limit', () => {
    const { resources, securityContext } = translated(
      web('devices: [/dev/ttyUSB0:/dev/stick]', 'mem_limit: 1.5g', 'cap_add: [CAP_NET_ADMIN]', 'user: "1:2"'),
    ).container('web');
    assert.deepEqual(resources, { limits: { memory: '1536Mi', 'skein.dev/ttyusb0': '1' }, requests: { memory: '0' } });
    assert.deepEqual(securityContext, {
      seccompProfile: { type: 'RuntimeDefault' },
      runAsUser: 1,
      runAsGroup: 2,
      capabilities: { add: ['NET_ADMIN'] },
    });
  });

  it('gives a service the image that another one builds', () => {
    const images = new Map([['web', 'pushed']]);
    assert.equal(
      translated('services: {web: {build: ., image: app}, worker: {image: "app:latest"}}', {}, { images }).container(
        'worker',
      ).image,
      'pushed',
    );
  });
});
