/** Things that ordinary Compose files have, and that must work as in Docker or be announced. */
import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { outcomeOf, pushAdvice } from '../../../src/compose/deploy/images/inspection.js';
import { generalDifferences } from '../../../src/compose/general-differences.js';
import { translate } from '../../../src/compose/translate/translate.js';
import { processSettings } from '../../../src/node/kubelet/process-settings.js';
import { copyOnce } from '../../../src/volumes/mounts/copied-volume.js';
import { read, translated, type Json } from './project.js';

const app = (keys: string, rest = '') => `services: {app: {image: app, ${keys}}}\n${rest}`;

describe('an everyday Compose file', () => {
  it('adds groups by name and by number', () => {
    const { template } = translated(app('group_add: [video, 44, www-data]')).workload('app').spec;
    const names = () => processSettings(template, template.spec.containers[0]).groupNames;
    assert.deepEqual([names(), template.spec.securityContext.supplementalGroups], [['video', 'www-data'], [44]]);
    template.metadata.annotations['skein.dev/image-groups'] = '+0';
    assert.throws(names, /is not a group's name/);
    template.spec.securityContext.supplementalGroupsPolicy = 'Strict';
    assert.equal(names(), undefined);
  });

  it('overlaps two versions only of a service that has clients or replicas, or asks for it', () => {
    const strategy = (keys: string) => translated(app(keys)).workload('app').spec.strategy.type;
    assert.equal(strategy('restart: always'), 'Recreate');
    for (const keys of [
      'expose: [53/udp]',
      'healthcheck: {test: ok}',
      'scale: 2',
      'deploy: {update_config: {order: start-first}}',
    ])
      assert.equal(strategy(keys), 'RollingUpdate', keys);
  });

  it('ignores an unknown mount option, and says what that means', () => {
    const { warnings, container } = translated(app('volumes: ["/etc/localtime:/etc/localtime:roz"]'));
    assert.deepEqual(warnings, [
      'compose.yaml:1: the mount option "roz" is ignored, as in Docker Compose, so the mount is writable',
    ]);
    assert.equal(container('app').volumeMounts[0].readOnly, undefined);
  });

  it('mounts read-only what the options of a driver or a tmpfs make so', () => {
    const volumes = 'volumes: {films: {driver_opts: {type: nfs, o: "addr=nas,ro", device: ":/films"}}}';
    const { container, warnings } = translated(app('volumes: [films:/films], tmpfs: ["/hidden:ro"]', volumes));
    assert.deepEqual([container('app').volumeMounts.map((one: Json) => one.readOnly), warnings], [[true, true], []]);
  });

  it('takes an empty optional value for none, and every spelling of a restart condition', () => {
    const blank = 'restart: "", network_mode: "", hostname: "", pid: "", platform: "", stop_signal: ""';
    assert.deepEqual(translated(app(blank)).pod('app'), translated(app('')).pod('app'));
    const { translation } = translated(app('deploy: {restart_policy: {condition: unless-stopped}}'));
    assert.equal(translation.services[0]!.mayFinish, false);
  });

  it('reads labels from files, below those of the service', () => {
    const { workload } = translated(
      app('label_file: labels, labels: [b=3]'),
      { labels: 'b=2\nc=${b}x\n' },
      { isExported: true },
    );
    const { b, c } = workload('app').spec.template.metadata.annotations;
    assert.deepEqual([b, c], ['3', '2x']);
  });

  it('refuses a missing label_file, which may have held the password of a route', () => {
    assert.throws(() => translated(app('label_file: labels')), /labels.* does not exist/);
  });

  it('replaces no pod when a volume becomes external', () => {
    const services = 'services: {app: {image: a, volumes: [data:/a]}, db: {image: a, volumes: [data:/a, ledger:/b]}}';
    const file = (isExternal: boolean) => `${services}\nvolumes: {data: , ledger: {external: ${isExternal}}}`;
    const before = translated(file(false));
    const claims = before.all('PersistentVolumeClaim').map((one) => ({ ...one, status: { phase: 'Bound' } }));
    const after = translated(file(true), {}, { claims });
    assert.deepEqual([after.pod('app'), after.pod('db')], [before.pod('app'), before.pod('db')]);
  });

  describe('with empty directories', () => {
    const compose = app('volumes: [./site:/site]');
    const copied = app('volumes: [./site:/site:ro]');

    it('has them in a copy, and every user may write where the project allows it', async () => {
      const { project, files, warn } = read({
        files: { 'compose.yaml': copied, 'site/cache/.gitkeep': '', 'site/open/a': '' },
      });
      const withMode = (path: string) =>
        files.stat(path) && { ...files.stat(path)!, mode: path.endsWith('/open') ? 0o777 : 0o755 };
      const { services } = translate(project, { ...files, stat: withMode }, { namespace: 'shop' }, warn);
      const { template } = services[0]!.workload.spec as Json;
      const items: Json[] = template.spec.volumes[0].projected.sources[0].secret.items;
      const root = await mkdtemp(join(tmpdir(), 'skein-copy-'));
      try {
        const copy = join(root, 'copy');
        await copyOnce(
          copy,
          template,
          async () => new Map(items.map(({ path, mode }) => [path, { data: Buffer.alloc(0), mode }])),
        );
        assert.deepEqual((await readdir(copy, { recursive: true })).sort(), ['cache', 'open', 'open/a']);
        assert.equal((await stat(join(copy, 'open'))).mode & 0o777, 0o777);
      } finally {
        await rm(root, { recursive: true });
      }
    });

    it('has them in a volume, with the same pod at the next up', () => {
      const files = { 'site/cache/.gitkeep': '', 'site/logs/web/.keep': '' };
      const { pod, container, all } = translated(compose, files);
      assert.deepEqual(
        container('app').volumeMounts.map((one: Json) => one.subPath),
        [undefined, 'cache', 'logs/web'],
      );
      assert.deepEqual(translated(compose, files, { claims: all('PersistentVolumeClaim') }).pod('app'), pod('app'));
    });
  });

  describe('with storage that Docker shares', () => {
    const unshared = (...args: Parameters<typeof translated>) =>
      translated(...args)
        .warnings.filter((one) => one.includes('not shared'))
        .join();
    const beside = (name: string) => ({
      foreignClaims: [{ metadata: { name, labels: { 'compose.skein.dev/project': 'blog' } } }],
    });
    const volume = (definition: string) => app('volumes: [pool:/pool]', `volumes: {pool: {${definition}}}`);

    it('names the project that has the same volume, and is silent if none has', () => {
      assert.match(unshared(volume('name: common_pool'), {}, beside('common-pool')), /common-pool of the project blog/);
      assert.match(unshared(volume('name: blog_data'), {}, beside('data')), /data of the project blog/);
      assert.match(unshared(volume(''), {}, beside('shop-pool')), /of the project blog/);
      assert.match(unshared(volume('name: common')), /another project that names the same volume/);
      assert.equal(
        unshared(volume('name: common'), {}, beside('other')) + unshared(volume(''), {}, beside('pool')),
        '',
      );
    });

    it('warns of a directory beside the project', () => {
      assert.match(unshared(app('volumes: [../library:/library]')), /\.\.\/library is not shared with another project/);
      assert.equal(unshared(app('volumes: [./library:/library]')), '');
    });

    it('warns of a tmpfs volume with several users', () => {
      const [user, definition] = ['{image: a, volumes: [pool:/pool]}', 'driver_opts: {type: tmpfs, device: tmpfs}'];
      assert.match(unshared(`services: {a: ${user}, b: ${user}}\nvolumes: {pool: {${definition}}}`), /its own files/);
      assert.equal(unshared(volume(definition)), '');
    });

    it("warns a backup of Docker's volumes", () => {
      assert.match(
        translated(app('volumes: ["/var/lib/docker/volumes:/source:ro"]')).warnings.join(),
        /lacks their data/,
      );
    });
  });

  it('is told only the differences that apply to it', () => {
    const told = (keys: string) => {
      const { translation, warnings } = translated(app(keys, 'secrets: {key: {file: a}}'), { a: 'a' });
      return [...generalDifferences(translation).details!, ...warnings].join('\n');
    };
    const cases: [text: RegExp, applies: string, doesNot: string][] = [
      [/loses what it wrote/, '', 'read_only: true'],
      [/two containers at once.*: app/, 'expose: [80]', ''],
      [/drained or cut off: app/, '', 'volumes: [/data]'],
      [/every user may write/, 'volumes: [/data]', 'volumes: [./a:/a:ro], secrets: [key]'],
      [/copied files/, 'volumes: [./a:/a:ro]', 'secrets: [key]'],
      [/secrets and configs/, 'secrets: [key]', 'volumes: [./a:/a]'],
      [/selinux/, 'volumes: ["/srv:/a:z"]', 'volumes: ["./a:/a:z"]'],
    ];
    for (const [text, applies, doesNot] of cases) {
      assert.match(told(applies), text);
      assert.doesNotMatch(told(doesNot), text);
    }
  });

  it('is told how to push an image that cannot be pulled', () => {
    const advice = (reason: string) =>
      pushAdvice(
        outcomeOf({ status: { containerStatuses: [{ state: { waiting: { reason } } }] } } as Json),
        'mine:1',
        'shop',
      );
    assert.match(advice('ErrImagePull'), /run skein image push mine:1 -n shop/);
    assert.equal(advice('InvalidImageName'), '');
  });
});
