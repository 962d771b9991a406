import assert from 'node:assert/strict';
import { NEW_PROJECT } from '../../../src/compose/translate/exposure.js';
import { imagesWith, translated, type Json } from './project.js';

const project = (services: object, more: object = {}, images?: Record<string, object>) =>
  translated(JSON.stringify({ services, ...more }), {}, images ? { knownImages: imagesWith(images) } : {});
const notes = (result: ReturnType<typeof project>, name = 'web') =>
  result.workload(name).spec.template.metadata.annotations;
const web = (service: object, image?: object) =>
  project({ web: { image: 'web', ...service } }, {}, image && { web: image });

describe("Docker's behaviour in a translated project", () => {
  it('waits for any port, and for good only for one that x-skein names', () => {
    assert.equal(notes(web({ ports: ['9443:443', '53:53/udp', '8090:80'] }))['skein.dev/await-ports'], '443,80');
    const named = web({ expose: [443, 80], 'x-skein': { host: 'a.example', port: 80 } });
    assert.deepEqual(
      [notes(named)['skein.dev/await-ports'], named.container('web').startupProbe.tcpSocket],
      [undefined, { port: 80 }],
    );
  });

  it("keeps clients' addresses at published ports, and with mode: host opens them nowhere else", () => {
    const published = (port: unknown) => web({ ports: [port] }).all('Service')[1];
    assert.equal(published('53:53').metadata.annotations['skein.dev/published-ports'], 'true');
    assert.equal(published({ target: 25, published: 25, mode: 'host' }).spec.externalTrafficPolicy, 'Local');
  });

  it("runs the image's health check where its result matters, with the file's changes", () => {
    const image = { Healthcheck: { Test: ['CMD-SHELL', 'check'], Interval: 5e9, Retries: 7 } };
    const probe = (service: object) => web(service, image).container('web').readinessProbe;
    const exec = { command: ['/bin/sh', '-c', 'check'] };
    assert.deepEqual(probe({ expose: [80] }), { exec, periodSeconds: 5, timeoutSeconds: 30, failureThreshold: 7 });
    assert.deepEqual(probe({ healthcheck: { interval: '2s' } }), {
      exec,
      periodSeconds: 2,
      timeoutSeconds: 30,
      failureThreshold: 7,
    });
    assert.deepEqual([probe({}), probe({ expose: [80], healthcheck: { disable: true } })], [undefined, undefined]);
    const services = {
      web: { image: 'web' },
      b: { image: 'b', depends_on: { web: { condition: 'service_healthy' } } },
    };
    assert.deepEqual(project(services, {}, { web: image }).container('web').readinessProbe.exec, exec);
  });

  it('leaves a service stopped after an exit with 0, unless its policy or its ports say otherwise', () => {
    const services = [{ restart: 'on-failure', expose: [80] }, {}, { restart: 'always' }, { expose: [80] }];
    assert.deepEqual(
      services.map((one) => notes(web(one))['skein.dev/restart']),
      ['on-failure', 'on-failure', undefined, undefined],
    );
  });

  it('limits the restarts after a failure as the policy does, where 0 attempts are no limit', () => {
    const limited = ['no', 'on-failure:2', 'on-failure:0', 'on-failure'].map((restart) =>
      web({ restart, expose: [80] }),
    );
    assert.deepEqual(
      limited.map((one) => notes(one)['skein.dev/max-restarts']),
      ['0', '2', undefined, undefined],
    );
    assert.deepEqual(
      limited.flatMap(({ warnings }) => warnings),
      [],
    );
  });

  it('passes on stop signals and limits', () => {
    const result = web({ stop_signal: 'SIGINT', ulimits: { nofile: { soft: 10, hard: 20 }, memlock: -1, rtprio: 99 } });
    assert.deepEqual(
      [notes(result)['skein.dev/stop-signal'], notes(result)['skein.dev/ulimits']],
      ['SIGINT', 'nofile=10:20,memlock=-1:-1'],
    );
    assert.match(result.warnings.join(), /rtprio: has no effect without SYS_NICE/);
    assert.throws(() => web({ stop_signal: 'SIGNOPE' }), /is not a signal/);
    assert.throws(() => web({ ulimits: { core: { soft: -1, hard: 0 } } }), /the soft limit is above the hard one/);
  });

  it("mounts another service's volumes, those of its image too", () => {
    const result = project(
      {
        backup: { image: 'backup', volumes_from: ['container:the-db:ro'], tmpfs: ['/logs'] },
        db: { image: 'db', container_name: 'the-db', volumes: ['data:/data', '/logs'], tmpfs: ['/tmp'] },
      },
      { volumes: { data: {} } },
      { db: { Volumes: { '/state': {} } }, backup: {} },
    );
    const own = result
      .container('db')
      .volumeMounts.filter(({ mountPath }: Json) => ['/data', '/state'].includes(mountPath));
    assert.deepEqual(
      result.container('backup').volumeMounts.slice(1),
      own.map((one: Json) => ({ ...one, readOnly: true })),
    );
    assert.deepEqual(
      result.translation.services.map(({ name }) => name),
      ['db', 'backup'],
    );
  });

  describe('network_mode: service', () => {
    const shared = (client: object = {}, others: object = {}) =>
      project({
        client: { image: 'a', network_mode: 'service:vpn', user: 'me', tmpfs: ['/tmp'], ...client },
        vpn: {
          image: 'b',
          ports: ['8080:8080'],
          healthcheck: { test: 'up' },
          tmpfs: ['/tmp:size=1m'],
          stop_signal: 'INT',
        },
        ...others,
      });
    const names = (containers: Json[] = []) => containers.map(({ name }) => name);

    it("runs the service in the other's pod, with its own settings and mounts", () => {
      const result = shared();
      assert.deepEqual(
        [result.all('Deployment').length, names(result.pod('vpn').containers), result.pod('vpn').volumes.length],
        [1, ['vpn', 'client'], 2],
      );
      const own = Object.keys(notes(result, 'vpn')).filter((key) => /image-user|stop-signal/.test(key));
      assert.deepEqual(own, ['skein.dev/stop-signal.vpn', 'skein.dev/image-user.client']);
      assert.ok(result.all('Service').every(({ spec }) => spec.selector['compose.skein.dev/service'] === 'vpn'));
    });

    it('starts it only when the other is healthy, if it asks for that', () => {
      const { initContainers, containers } = shared({ depends_on: { vpn: { condition: 'service_healthy' } } }).pod(
        'vpn',
      );
      assert.deepEqual(
        [names(initContainers), initContainers[0].restartPolicy, names(containers)],
        [['vpn'], 'Always', ['client']],
      );
    });

    it('gives its dependencies to the pod, except those that would wait for ever', () => {
      const result = shared(
        { depends_on: ['db', 'ui'] },
        { db: { image: 'c' }, ui: { image: 'd', depends_on: ['vpn'] } },
      );
      assert.deepEqual(
        result.translation.services.map(
          ({ name, dependencies }) => `${name}:${dependencies.map(({ service }) => service).join()}`,
        ),
        ['db:', 'vpn:db', 'ui:vpn'],
      );
      assert.match(result.warnings.join(), /it does not wait for ui/);
    });

    it('refuses what the pod would get for both', () => {
      assert.throws(() => shared({ pid: 'host' }), /both need the same pid/);
      assert.throws(() => shared({ ports: ['1:1'] }), /it belongs to vpn/);
    });
  });

  describe('host names for Traefik and nginx-proxy, with --routes ingress', () => {
    const exposure = { ...NEW_PROJECT, translatesRoutes: true };
    const routed = (services: object, images: Record<string, object> = {}) =>
      translated(JSON.stringify({ services }), {}, { exposure, knownImages: imagesWith(images) });
    const proxy = (image: string, volumes: string[] = []) => ({
      image,
      ports: ['80:80', '443:443', '8080:8080'],
      volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro', ...volumes],
    });
    const urls = (result: ReturnType<typeof project>) =>
      result.all('Ingress').flatMap(({ spec }) =>
        spec.rules.map(
          ({
            host,
            http: {
              paths: [one],
            },
          }: Json) =>
            `${spec.tls?.[0].hosts.includes(host) ? 'https' : 'http'}://${host}${one.path} ${one.backend.service.port.number}`,
        ),
      );
    const traefik = (labels: Record<string, string>) => {
      const prefixed = Object.entries(labels).map(([key, value]) => `traefik.http.${key}=${value}`);
      return routed(
        { proxy: proxy('traefik:v3'), web: { image: 'web', labels: prefixed } },
        { web: { ExposedPorts: { '3000/tcp': {} } } },
      );
    };
    const rule = { 'routers.a.rule': 'Host(`a.example`)' };

    it("become an Ingress, which gets the proxy's ports", () => {
      const result = traefik({
        ...rule,
        'routers.a.middlewares': 'secure',
        'middlewares.secure.redirectscheme.scheme': 'https',
        'routers.b.rule': 'Host(`a.example`) || Host(`b.example`) && PathPrefix(`/b`)',
        'routers.b.tls.certresolver': 'le',
        'services.web.loadbalancer.server.port': '81',
      });
      assert.deepEqual(urls(result), ['https://a.example/ 81', 'https://b.example/b 81']);
      assert.deepEqual(
        result.all('Service')[1].spec.ports.map(({ port }: Json) => port),
        [8080],
      );
      assert.match(result.warnings.join(), /without the proxy's own settings/);
      assert.deepEqual(urls(traefik(rule)), ['http://a.example/ 3000']);
    });

    it('are not published without what protects them', () => {
      const admin = {
        'routers.b.rule': 'Host(`a.example`) && PathPrefix(`/admin`)',
        'routers.b.middlewares': 'auth@file',
      };
      const restricted = { 'routers.a.rule': 'Host(`a.example`) && ClientIP(`10.0.0.0/8`)' };
      for (const labels of [admin, restricted, { 'routers.a.entrypoints': 'lan' }]) {
        const result = traefik({ ...rule, ...labels });
        assert.deepEqual(urls(result), []);
        assert.match(result.warnings.join(), /this route is not published/);
      }
    });

    it('are read from variables only where nginx-proxy is meant', () => {
      const environment = { VIRTUAL_HOST: 'a.example, b.example', VIRTUAL_PORT: '81', ACME_HOST: 'a.example' };
      const behind = (...volumes: string[]) =>
        routed({ proxy: proxy('nginxproxy/nginx-proxy', volumes), web: { image: 'web', environment } });
      assert.deepEqual(urls(behind()), ['http://b.example/ 81', 'https://a.example/ 81']);
      assert.deepEqual(
        [urls(behind('/srv/passwords:/etc/nginx/htpasswd')), urls(routed({ web: { image: 'web', environment } }))],
        [[], []],
      );
    });
  });
});

describe('a Compose service that must not repeat its effects', () => {
  const knownImages = imagesWith({ app: { ExposedPorts: { '80/tcp': {} } } });
  const templateOf = (more: string) =>
    translated(`services: {app: {image: app, ${more}}}`, {}, { knownImages }).workload('app').spec.template;

  it('stays stopped after a failure without restart, unless it is a server', () => {
    const limits = ['command: migrate', '', 'command: serve, expose: [80]', 'command: work, restart: always'].map(
      (more) => templateOf(more).metadata.annotations['skein.dev/max-restarts'],
    );
    assert.deepEqual(limits, ['0', undefined, undefined, undefined]);
  });

  it('is not replaced for 300 s if it is a single worker on a machine that is cut off', () => {
    const secondsOf = (service: string) =>
      translated(`services: {app: ${service}}`)
        .pod('app')
        .tolerations?.map((one: Json) => one.tolerationSeconds);
    assert.deepEqual(['{image: a}', '{image: a, scale: 2}', '{image: a, expose: [80]}'].map(secondsOf), [
      [300, 300],
      undefined,
      undefined,
    ]);
  });

  it("loses the image's variable that it names without a value", () => {
    const { annotations } = templateOf('environment: [COLOUR, SIZE=1]').metadata;
    assert.equal(annotations['skein.dev/unset-variables'], 'COLOUR');
  });
});
