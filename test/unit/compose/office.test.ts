/** Scheduled jobs, the options of host names, and updates of images, as objects. */
import assert from 'node:assert/strict';
import { changedSettings, withImages, withWishes } from '../../../src/compose/deploy/images/update-plan.js';
import { pushAdvice } from '../../../src/compose/deploy/images/inspection.js';
import { isWorkload } from '../../../src/compose/deploy/project-client.js';
import { objectsOf, translate } from '../../../src/compose/translate/translate.js';
import { asPreview } from '../../../src/git/runner/preview-project.js';
import { imagesWith, read, translated, type Json } from './project.js';

const HASH = '$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW';
const file = (services: object, more: object = {}) => JSON.stringify({ services, ...more });
const withOptions = (options: object, more: object = {}) =>
  file({ web: { image: 'web', 'x-skein': options, ...more } });
const SECRETS = { secrets: { admins: { file: './admins' } } };

function previewOf(compose: string): Json[] {
  const { project, files, warn } = read({ files: { 'compose.yaml': compose, admins: `ann:${HASH}` } });
  return objectsOf(translate(asPreview(project, 'fix.test'), files, { namespace: 'shop' }, warn));
}

function commandsOf({ all }: ReturnType<typeof translated>) {
  const words = Object.entries<string>(Object.assign({}, ...all('Secret').map(({ data }) => data)));
  return words.flatMap(([key, text]) => (key.startsWith('job.') ? [JSON.parse(atob(text))] : []));
}

describe('a scheduled job', () => {
  const web = {
    image: 'web',
    restart: 'always',
    ports: ['80:80'],
    deploy: { replicas: 2 },
    healthcheck: { test: 'true' },
    volumes: ['data:/data'],
    'x-skein': { host: 'shop.test', jobs: { tick: { schedule: '@hourly', command: 'tick --key "a b"' } } },
  };
  const report = {
    extends: 'web',
    command: 'report',
    'x-skein': { schedule: '0  3 * * *', timezone: 'Europe/Berlin' },
  };
  const compose = file({ web, report }, { volumes: { data: {} } });

  it('takes the volumes of the service that it extends, but not its ports, names, checks, replicas or jobs', () => {
    const { workload, objects } = translated(compose);
    const { schedule, timeZone, concurrencyPolicy, jobTemplate } = workload('report').spec;
    assert.deepEqual([schedule, timeZone, concurrencyPolicy], ['0 3 * * *', 'Europe/Berlin', 'Forbid']);
    const { parallelism, backoffLimit, template } = jobTemplate.spec;
    assert.deepEqual([parallelism, backoffLimit, template.spec.containers[0].readinessProbe], [1, 0, undefined]);
    assert.equal(template.spec.volumes[0].persistentVolumeClaim.claimName, 'data');
    const own = objects.filter(({ metadata }) => metadata.labels['compose.skein.dev/service'] === 'report');
    assert.deepEqual(own.map(({ kind }): string => kind).sort(), ['CronJob', 'NetworkPolicy', 'Secret', 'Service']);
  });

  it('inside a service is no workload, and has its command only in a Secret', () => {
    const result = translated(compose);
    const tick = result.all('CronJob').find(({ metadata }) => metadata.name === 'web-tick');
    assert.equal(isWorkload(tick), false);
    assert.deepEqual(commandsOf(result), [{ words: ['tick', '--key', 'a b'] }]);
    assert.doesNotMatch(JSON.stringify(result.objects), /--key/);
  });

  it('does not run by itself in a preview', () => {
    const jobs = previewOf(compose).filter(({ kind }) => kind === 'CronJob');
    assert.deepEqual(
      jobs.map(({ spec }) => spec.suspend),
      [true, true],
    );
  });

  it("is read from Ofelia's labels, and what cannot run is named", () => {
    const job = (name: string, settings: object) =>
      Object.fromEntries(Object.entries(settings).map(([key, value]) => [`ofelia.${name}.${key}`, value]));
    const labels = {
      'ofelia.enabled': 'true',
      ...job('job-exec.own', { schedule: '0 30 2 * * *', command: 'own', user: 'www', environment: '["A=b c"]' }),
      ...job('job-exec.fast', { schedule: '@every 5s', command: 'fast' }),
    };
    const central = {
      ...job('job-exec.named', { schedule: '@daily', command: 'named', container: 'the-web' }),
      ...job('job-run.other', { schedule: '@daily', image: 'other' }),
    };
    const result = translated(
      file({
        web: { image: 'web', container_name: 'the-web', labels },
        off: { image: 'web', labels: job('job-exec.off', { schedule: '@daily', command: 'off' }) },
        cron: { image: 'mcuadros/ofelia:latest', environment: { TZ: 'Asia/Tokyo' }, labels: central },
      }),
    );
    assert.deepEqual(
      result.all('CronJob').map(({ spec }) => `${spec.schedule} ${spec.timeZone}`),
      ['30 2 * * * Asia/Tokyo', '@daily Asia/Tokyo'],
    );
    assert.deepEqual(commandsOf(result), [{ words: ['env', 'A=b c', 'own'], user: 'www' }, { words: ['named'] }]);
    assert.match(result.warnings.join('\n'), /fast\.schedule: this job does not run.*a minute apart/);
    assert.match(result.warnings.join('\n'), /other\.schedule: this job does not run: make it a service/);
  });

  it('is refused with the line and the reason', () => {
    for (const [options, reason] of [
      [{ schedule: '' }, /is not a schedule/],
      [{ schedule: '0 3 * *' }, /is not a schedule/],
      [{ schedule: '0 0 30 2 *' }, /no such day/],
      [{ schedule: '@daily', timezone: 'Berlin' }, /not a time zone/],
      [{ jobs: { a: { command: 'a' } } }, /needs a schedule/],
      [{ jobs: { a: { schedule: '@daily' } } }, /needs a command/],
      [
        { jobs: { a_b: { schedule: '@daily', command: 'a' }, 'a-b': { schedule: '@daily', command: 'b' } } },
        /named "a-b" too/,
      ],
      [{ update: 'daily' }, /update: "daily" is not a schedule/],
    ] as const)
      assert.throws(() => translated(withOptions(options)), reason);
  });
});

describe('the options of a host name', () => {
  const admin = { name: 'admin.test', port: 9000, allow: ['192.0.2.0/24', '::1'], auth: 'admins', timeout: '10m' };
  const www = { name: 'www.test', redirect: 'shop.test' };
  const hosts = (host: unknown[], users = `ann:${HASH}\n`) =>
    translated(file({ web: { image: 'web', 'x-skein': { host, port: 80 } } }, SECRETS), { admins: users });
  const optionsOf = ({ metadata }: Json) =>
    Object.fromEntries(
      Object.entries(metadata.annotations).flatMap(([key, value]) =>
        key.startsWith('nginx') ? [[key.split('/')[1], value]] : [],
      ),
    );

  it('apply to that name alone, and all names share a certificate', () => {
    const { all } = hosts(['shop.test', admin, www]);
    assert.deepEqual(all('Ingress').map(optionsOf), [
      {},
      {
        'whitelist-source-range': '192.0.2.0/24,::1',
        'proxy-read-timeout': '600',
        'auth-type': 'basic',
        'auth-secret': 'web-users-1',
      },
      { 'permanent-redirect': 'https://shop.test$request_uri', 'permanent-redirect-code': '308' },
    ]);
    assert.deepEqual(new Set(all('Ingress').map(({ spec }) => spec.tls[0].secretName)), new Set(['web-tls']));
    assert.deepEqual(
      all('NetworkPolicy')[0]
        .spec.ingress.at(-1)
        .ports.map(({ port }: Json) => port),
      [80, 9000],
    );
  });

  it('protect the preview too', () => {
    const compose = file({ web: { image: 'web', 'x-skein': { host: [www, admin] } } }, SECRETS);
    const [only, ...others] = previewOf(compose).filter(({ kind }) => kind === 'Ingress');
    assert.deepEqual([only.spec.rules[0].host, optionsOf(only)['auth-type'], others], ['web-fix.test', 'basic', []]);
  });

  it('protect a path of the preview', () => {
    const host = ['admin.test', 'other.test', { ...admin, path: '/admin' }];
    const all = previewOf(file({ web: { image: 'web', 'x-skein': { host, port: 80 } } }, SECRETS));
    assert.deepEqual(
      all
        .filter(({ kind }) => kind === 'Ingress')
        .flatMap((one) =>
          one.spec.rules.map(
            ({ host: name, http }: Json) => `${name}${http.paths[0].path} ${optionsOf(one)['auth-type']}`,
          ),
        ),
      ['web-fix.test/ undefined', 'web-fix.test/admin basic'],
    );
  });

  it('are said not to protect a published port', () => {
    const warningsOf = (...ports: string[]) =>
      translated(withOptions({ host: [{ name: 'a.test', port: 80, allow: '::1' }] }, { ports })).warnings.join();
    assert.match(warningsOf('8080:80'), /leads past the allow list or password of a\.test/);
    assert.doesNotMatch(warningsOf('127.0.0.1:8080:80', '2222:22'), /leads past/);
  });

  it('are refused if they would leave the name open, or cannot work', () => {
    for (const [host, reason] of [
      [[{ ...admin, allow: [] }], /names no address/],
      [[{ ...admin, allow: null }], /names no address/],
      [[{ ...admin, allow: 'office' }], /not an IP address/],
      [[{ ...admin, auth: null }], /a value is required/],
      [[{ ...admin, auth: 'others' }], /not defined in the top-level secrets/],
      [[{ ...admin, alow: ['::1'] }], /alow: this key is unknown/],
      [['admin.test', admin], /listed twice/],
      [[{ ...www, redirect: 'www.test' }], /cannot redirect/],
      [[{ ...www, redirect: 'https://a.test/$$host' }], /not a URL/],
      [[{ ...admin, timeout: '0s' }], /from 1s/],
    ] as const)
      assert.throws(() => hosts([...host]), reason, JSON.stringify(host));
    assert.throws(
      () => hosts([admin], `ann:${HASH}\nbob:hunter2`),
      (error: Error) => /user 2 of the secret/.test(error.message) && !error.message.includes('hunter2'),
    );
  });
});

describe('an update without the files', () => {
  const compose = file({
    migrate: { image: 'app' },
    seed: { image: 'app', restart: 'no' },
    app: { image: 'app', depends_on: { migrate: { condition: 'service_completed_successfully' } } },
    report: { image: 'app', 'x-skein': { schedule: '@daily' } },
  });
  const image = (digest: string, config = {}) => ({
    ...imagesWith({ app: config }).get('app')!,
    isPinned: true,
    id: `docker.io/library/app@sha256:${digest}`,
  });
  const known = (digest: string) => new Map(['migrate', 'seed', 'app', 'report'].map((name) => [name, image(digest)]));
  const services = (digest: string) => translated(compose, {}, { knownImages: known(digest) }).translation.services;

  it('gives every kind of workload as up would', () => {
    assert.deepEqual(
      services('a1').map(({ workload }) => withImages(workload, known('b2'))),
      services('b2').map(({ workload }) => workload),
    );
  });

  it("takes along only a named service's migration", () => {
    assert.deepEqual(
      withWishes(services('a1'), ['app']).flatMap(({ images }) => images.map(({ service }) => service)),
      ['migrate', 'app'],
    );
  });

  it('notices settings that the translation would use', () => {
    assert.deepEqual(changedSettings(image('a1'), image('b2', { ExposedPorts: { '80/tcp': {} } })), []);
    assert.deepEqual(changedSettings(image('a1'), image('b2', { Volumes: { '/data': {} }, User: 'app' })), [
      'VOLUME',
      'USER',
    ]);
  });
});

describe('a refused pull', () => {
  it('names the login, and not a build section', () => {
    const outcome = { type: 'failed', text: 'ErrImagePull: no basic auth credentials', isUnpulled: true } as const;
    assert.match(
      pushAdvice(outcome, 'registry.test:5000/shop', 'shop'),
      /^\nIf the image is private, run `skein registry login registry\.test:5000 -n shop`.*$/,
    );
  });
});
