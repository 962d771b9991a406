import assert from 'node:assert/strict';
import { translate } from '../../../src/compose/translate/translate.js';
import { read, translated, type Json } from './project.js';

const yaml = (web: object, more: Json = {}) =>
  JSON.stringify({ ...more, services: { web: { image: 'web', ...web }, ...more.services } });
const template = (web: object, more?: object) => translated(yaml(web, more)).workload('web').spec.template;

/** Translates a project whose file `key` has this mode and owner. */
function withKey(compose: string, mode = 0o644, owner = '1000:1000') {
  const { project, files } = read({ files: { 'compose.yaml': compose, key: 'secret' } });
  const stat = (path: string) => (path.endsWith('/key') ? { ...files.stat(path)!, mode, owner } : files.stat(path));
  const stops: string[] = [];
  const { services } = translate(project, { ...files, stat }, { namespace: 'shop' }, (_, text, about) => {
    if (about?.kind === 'exposure' && !text.includes('--isolate')) stops.push(text);
  });
  return { stops, template: (services[0]!.workload as Json).spec.template };
}
const stopsOf = (web: object, more?: object) => withKey(yaml(web, more)).stops;

describe('Compose keys that protect something', () => {
  it('limit processes and CPU', () => {
    const limitOf = (web: object) => template(web).metadata.annotations['skein.dev/pids-limit'];
    assert.deepEqual(
      [{ pids_limit: 100 }, { deploy: { resources: { limits: { pids: 50 } } } }, { pids_limit: -1 }].map(limitOf),
      ['100', '50', undefined],
    );
    const cpuOf = (web: object) => template(web).spec.containers[0].resources?.limits.cpu;
    assert.deepEqual([{ cpu_quota: 50_000 }, { cpu_quota: 50_000, cpu_period: 25_000 }, { cpu_quota: -1 }].map(cpuOf), [
      '500m',
      '2000m',
      undefined,
    ]);
  });

  it("give a tmpfs Docker's options", () => {
    const optionsOf = (web: object, more?: object) =>
      (template(web, more).metadata.annotations['skein.dev/tmpfs-options'] ?? '').replaceAll(/[\w-]+:/g, '');
    assert.equal(optionsOf({ tmpfs: ['/tmp'] }), 'noexec,nosuid,nodev');
    assert.equal(optionsOf({ shm_size: '1m' }), 'noexec,nosuid,nodev');
    assert.equal(optionsOf({ tmpfs: ['/run:exec,mode=755,uid=7,size=1m'] }), 'nosuid,nodev,mode=755,uid=7');
    for (const mode of [0o1770, '1770'])
      assert.match(optionsOf({ volumes: [{ type: 'tmpfs', target: '/a', tmpfs: { mode } }] }), /,mode=1770$/);
    const volumes = { fast: { driver_opts: { type: 'tmpfs', device: 'tmpfs', o: 'noexec,size=1m' } } };
    assert.equal(optionsOf({ volumes: ['fast:/a'] }, { volumes }), 'noexec');
  });

  it('give a service that needs no names of the cluster only its own DNS servers', () => {
    const other = { services: { db: { image: 'db' } } };
    for (const { spec } of [
      template({ dns: '192.0.2.53' }),
      template({ dns: '192.0.2.53', network_mode: 'host' }, other),
    ])
      assert.deepEqual([spec.dnsPolicy, spec.dnsConfig.nameservers], ['None', ['192.0.2.53']]);
    assert.deepEqual(stopsOf({ dns: '192.0.2.53' }), []);
    assert.match(stopsOf({ dns: '192.0.2.53' }, other).join(), /services\.web\.dns: .* is asked before these/);
  });

  it("keep a secret's file private, for the service's user or else for its owner", () => {
    const granted = (web: object, mode: number) => {
      const { metadata, spec } = withKey(
        yaml({ secrets: ['key'], ...web }, { secrets: { key: { file: 'key' } } }),
        mode,
      ).template;
      const owners = JSON.parse(metadata.annotations['skein.dev/directory-owners'] ?? '{}');
      return [spec.volumes[0].projected.sources[0].secret.items[0].mode, ...Object.values(owners)];
    };
    assert.deepEqual(granted({}, 0o600), [0o400, '1000:1000']);
    assert.deepEqual(granted({ user: '70:71' }, 0o640), [0o440, '70:71']);
    assert.deepEqual(granted({}, 0o644), [0o444]);
    assert.deepEqual(granted({ secrets: [{ source: 'key', mode: 0o444 }] }, 0o600), [0o444]);
  });

  it('stop `up` where they cannot be applied, which tuning does not', () => {
    const network = (option: string, value: string) => ({
      networks: { default: { driver_opts: { [option]: value } } },
    });
    const bridge = 'com.docker.network.bridge';
    const nfs = (o: string) => ({ volumes: { data: { driver_opts: { type: 'nfs', device: 'nas:/data', o } } } });
    const bind = (recursive: string) => ({
      volumes: [{ type: 'bind', source: '/srv', target: '/a', read_only: true, bind: { recursive } }],
    });
    const stopping: [object, object?][] = [
      [{ logging: { driver: 'none' } }],
      [{ storage_opt: { size: '1g' } }],
      [{ devices: ['/dev/sda:/dev/sda:r'] }],
      [{ tmpfs: ['/tmp:nosymfollow'] }],
      [bind('disabled')],
      [{ volumes: ['data:/data'] }, nfs('sec=krb5p')],
      [{}, network(`${bridge}.enable_icc`, 'false')],
      [{}, network(`${bridge}.enable_ip_masquerade`, 'false')],
      [{}, network(`${bridge}.gateway_mode_ipv4`, 'isolated')],
    ];
    for (const one of stopping) assert.equal(stopsOf(...one).length, 1, JSON.stringify(one));
    const tuning: [object, object?][] = [
      [{ logging: { options: { 'max-size': '1m' } }, cpuset: '0', tmpfs: ['/tmp:noatime'], ...bind('enabled') }],
      [{ volumes: ['data:/data'] }, nfs('vers=4')],
      [{}, network(`${bridge}.enable_icc`, 'true')],
      [{}, network('com.docker.network.driver.mtu', '1400')],
    ];
    for (const one of tuning) assert.deepEqual(stopsOf(...one), []);
  });
});
