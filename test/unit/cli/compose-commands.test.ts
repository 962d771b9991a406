/** The commands and flags that scripts take over from Docker Compose. test/e2e/compose.test.ts has those that need containers. */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pack, type Header } from 'tar-stream';
import { CRONJOBS, DEPLOYMENTS, NODES, PERSISTENTVOLUMECLAIMS, PODS, SECRETS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { tarOf } from '../../../src/base/tar.js';
import { BuildArguments } from '../../../src/cli/compose/build-arguments.js';
import { Exits } from '../../../src/cli/compose/operations/attached.js';
import { entriesAt, unpack } from '../../../src/cli/compose/operations/local-archive.js';
import { ProjectClient } from '../../../src/compose/deploy/project-client.js';
import { ONE_OFF_LABEL } from '../../../src/compose/translate/names.js';
import { HttpClient } from '../../../src/client/http-client.js';
import { graceOf } from '../../../src/node/kubelet/plan.js';
import { hookFailureText } from '../../../src/node/kubelet/hooks.js';
import { eventually } from '../../support/eventually.js';
import { translated, type Json } from '../compose/project.js';
import { useStage } from './compose-stage.js';
import { skein } from './terminal.js';

function useDirectory() {
  let directory = '';
  beforeEach(() => void (directory = mkdtempSync(join(tmpdir(), 'skein-commands-'))));
  afterEach(() => rmSync(directory, { recursive: true }));
  const at = (path: string) => join(directory, path);
  function write(files: Record<string, string>): void {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(join(at(path), '..'), { recursive: true });
      writeFileSync(at(path), text);
    }
  }
  return { at, write };
}

describe('skein config', () => {
  const { at, write } = useDirectory();
  const config = (...words: string[]) => skein(['--ansi=never', '-f', at('compose.yaml'), 'config', ...words]);
  beforeEach(() =>
    write({
      '.env': 'TAG=2',
      'web.env': "PRICE='$5'\nANSWER=no",
      'compose.yaml': `name: shop
services:
  web: {image: "web:\${TAG}", env_file: web.env, command: echo $$HOME, ports: ["8080:80"], depends_on: [db]}
  db: {build: ., volumes: ["data:/data"], networks: [back]}
  tool: {image: tool, profiles: [tools]}
volumes: {data: }
networks: {back: }`,
    }),
  );

  it('prints a file that is deployed as the project is', async () => {
    const objectsOf = async (file: string) =>
      (await skein(['-f', at(file), '--profile', 'tools', 'up', '--dry-run'])).out;
    writeFileSync(at('one.yaml'), '', { mode: 0o644 });
    for (const format of ['yaml', 'json']) {
      assert.equal((await config('--profile', 'tools', '--format', format, '-o', at('one.yaml'))).code, 0);
      assert.match(await objectsOf('one.yaml'), /image: web:2/);
      assert.equal(await objectsOf('one.yaml'), await objectsOf('compose.yaml'));
    }
    assert.equal(statSync(at('one.yaml')).mode & 0o777, 0o600);
  });

  it('lists names', async () => {
    const lines = async (...words: string[]) => (await config(...words)).out.trim().split('\n');
    assert.deepEqual(await lines('--services'), ['web', 'db']);
    assert.deepEqual(await lines('--services', 'db', 'tool'), ['db', 'tool']);
    assert.deepEqual(await lines('--images', 'web'), ['web:2', 'shop-db']);
    assert.deepEqual(await lines('--networks'), ['default', 'back']);
    assert.deepEqual([await lines('--volumes'), await lines('--profiles')], [['data'], ['tools']]);
  });

  it('fails for what cannot be deployed, and names the key', async () => {
    assert.deepEqual(await config('-q'), { code: 0, out: '', err: '' });
    write({ 'compose.yaml': 'services: {queue: {provider: {type: hosted}}}' });
    assert.match((await config('-q')).err, /services\.queue: provider names a plugin/);
    assert.equal((await config('--no-consistency', '--services')).out, 'queue\n');
  });

  it("gives the secrets and configs of an included file that file's variables, and does not print them", async () => {
    write({
      'compose.yaml':
        'include: [{path: part/compose.yaml, env_file: part/values.env}]\nsecrets: {door: {environment: CODE}}',
      'part/values.env': 'CODE=opened',
      'part/compose.yaml': `services: {reader: {image: r, secrets: [door], configs: [sign]}}
secrets: {door: {environment: CODE}}
configs: {sign: {environment: CODE}}`,
    });
    const { out } = await skein(['-f', at('compose.yaml'), 'up', '--dry-run']);
    assert.equal(out.split(`: ${btoa('opened')}\n`).length, 3);
    assert.doesNotMatch((await config()).out, /opened/);
  });
});

describe("a build that uses another service's image", () => {
  const based = (base: string) => `{build: {context: ., additional_contexts: {parent: "service:${base}"}}}`;

  it('has its bases in their order, also from a profile that is not enabled', () => {
    const file = `services: {shop: ${based('tools')}, tools: ${based('common')}, common: {build: ., image: c, profiles: [x]}}`;
    const { args, bases } = translated(file).translation.builds[0]!;
    assert.deepEqual(
      bases.map(({ service }) => service),
      ['common', 'tools'],
    );
    assert.match(args.join(), /--build-context=parent=docker-image:\/\/\w+-tools/);
    assert.ok(bases[1]!.args.includes('--build-context=parent=docker-image://c'));
  });

  it('is refused with a cycle, and without a base that is built', () => {
    assert.throws(() => translated(`services: {a: ${based('b')}, b: ${based('a')}}`), /cycle: a -> b -> a/);
    assert.throws(() => translated(`services: {a: ${based('b')}, b: {image: b}}`), /"b" is no service with build/);
  });
});

describe('the translation of a project', () => {
  it('lets a one-off container start without the secrets of services that it does not need', () => {
    const file = `services: {db: {image: db, secrets: [key]}, web: {image: web, depends_on: [db]}, tool: {image: tool}}
secrets: {key: {environment: UNSET}}`;
    assert.equal(translated(file, {}, { oneOff: 'tool' }).translation.services.length, 3);
    for (const options of [{}, { oneOff: 'db' }, { oneOff: 'web' }])
      assert.throws(() => translated(file, {}, options), /the variable UNSET is not set/);
  });

  it('keeps the pod of a single worker when more are added', () => {
    const worker = (fields: string, existing: Json[] = []): Json =>
      translated(`services: {worker: {${fields}}}`, {}, { existing }).workload('worker');
    const single = worker('image: a');
    assert.deepEqual(worker('image: a, scale: 2', [single]).spec.template, single.spec.template);
    assert.equal(worker('image: b, scale: 2', [single]).spec.template.spec.tolerations, undefined);
  });
});

describe('the archives of skein cp', () => {
  const { at, write } = useDirectory();
  function archiveOf(...headers: (Partial<Header> & { name: string })[]): Readable {
    const archive = pack();
    for (const header of [{ name: 'top', type: 'directory' as const }, ...headers])
      archive.entry(header, header.type ? '' : 'sent');
    archive.finalize();
    return Readable.from(archive);
  }

  it('carry files, modes and links both ways', async () => {
    write({ 'from/a/b': 'text', 'to/kept': 'kept', 'to/a/b': 'old' });
    writeFileSync(at('from/run'), '', { mode: 0o750 });
    symlinkSync('a/b', at('from/link'));
    await unpack(tarOf(entriesAt(at('from'), 'top', false)), 'top', at('to'));
    assert.deepEqual(readdirSync(at('to')), ['a', 'kept', 'link', 'run']);
    assert.deepEqual(
      [readFileSync(at('to/a/b'), 'utf8'), readlinkSync(at('to/link')), statSync(at('to/run')).mode & 0o777],
      ['text', 'a/b', 0o750],
    );
  });

  it('write nothing outside their target', async () => {
    write({ 'outside/file': 'mine' });
    const out = { name: 'top/out', type: 'symlink', linkname: at('outside') } as const;
    for (const headers of [
      [{ name: 'top/../outside/file' }],
      [{ name: 'outside/file' }],
      [out, { name: 'top/out/file' }],
      [out, { name: 'top/hard', type: 'link', linkname: 'top/out/file' } as const],
    ])
      await assert.rejects(unpack(archiveOf(...headers), 'top', at('to')), /lies outside/);
    const link = { name: 'top/f', type: 'symlink', linkname: at('outside/file') } as const;
    await unpack(archiveOf(link, { name: 'top/f' }), 'top', at('to'));
    assert.deepEqual([readFileSync(at('outside/file'), 'utf8'), existsSync(at('to/hard'))], ['mine', false]);
  });

  it('leave a file as it was when they break off', async () => {
    write({ 'from/dump': 'x'.repeat(5_000), 'to/dump': 'whole' });
    const bytes = Buffer.concat(await tarOf(entriesAt(at('from/dump'), 'dump', false)).toArray());
    await assert.rejects(unpack(Readable.from([bytes.subarray(0, 2_000)]), 'dump', at('to/dump')));
    assert.deepEqual([readdirSync(at('to')), readFileSync(at('to/dump'), 'utf8')], [['dump'], 'whole']);
  });
});

describe('the exits that up waits for', () => {
  it('count once each, and not from before the command', () => {
    const end = (containerID: string, exitCode: number) => ({ terminated: { containerID, exitCode } });
    const pod = (status: object): Json => ({
      metadata: { uid: 'u' },
      status: { containerStatuses: [{ name: 'db', ...status }] },
    });
    const exits = new Exits([pod({ lastState: end('a', 1) })]);
    exits.note(pod({ lastState: end('a', 1), state: end('b', 2) }));
    exits.note(pod({ lastState: end('b', 2), state: { running: {} } }));
    assert.deepEqual(exits.all, [{ service: 'db', code: 2 }]);
  });
});

describe("the kubelet, for a project's pod", () => {
  it('takes the time to stop from -t, unless the deletion names its own', () => {
    const grace = (asked: string, deletionGracePeriodSeconds?: number) =>
      graceOf({
        metadata: {
          annotations: { 'skein.dev/stop-seconds': asked },
          ...(deletionGracePeriodSeconds && { deletionGracePeriodSeconds }),
        },
        spec: { containers: [], terminationGracePeriodSeconds: 10 },
      });
    assert.deepEqual(
      [grace('120', 10), grace('0', 10), grace('120', 3), grace('0'), grace('-1', 10)],
      [120, 0, 3, 10, 10],
    );
  });

  it("reports a hook's status and output, which other pods keep to themselves", () => {
    const failure = "command 'sh -c word' exited with 9: no: licence\n";
    const textFor = (labels: Record<string, string>) =>
      hookFailureText('PostStartHook', { metadata: { labels } }, failure);
    assert.equal(
      textFor({ 'compose.skein.dev/project': 'shop' }),
      'PostStartHook failed: it exited with 9: no: licence',
    );
    assert.equal(textFor({}), 'PostStartHook failed');
  });
});

describe("Docker Compose's commands in a cluster", function () {
  this.timeout(30_000);
  const { stage, list, names, running, cli, must, settle, write, gateUrl } = useStage();
  const web = { image: 'web:1', restart: 'always' };
  const db = { image: 'db:1', restart: 'always', volumes: ['data:/data', '/scratch'] };

  it('rm removes only what has stopped, and keeps named volumes and the history', async () => {
    write({ web, db });
    await must('up --accept');
    assert.match(await must('rm -f'), /No stopped containers/);
    await must('stop db');
    assert.match((await cli('rm')).err, /Remove db\? Confirm with --yes/);
    await must('rm -fv');
    assert.deepEqual([await running(), await names(PERSISTENTVOLUMECLAIMS)], [['web'], ['data']]);
    await must('rm --stop --force');
    assert.deepEqual(await running(), []);
    assert.ok((await names(SECRETS)).some((name) => name.startsWith('shop.version.')));
    assert.match((await cli('rm -f nope')).err, /is not up/);
  });

  it('rm leaves a schedule that is not stopped', async () => {
    write({ report: { image: 'report:1', 'x-skein': { schedule: '0 3 * * *' } } });
    await must('up');
    assert.match(await must('rm -f'), /No stopped containers/);
    await must('stop');
    // The stage has no garbage collector.
    const patch = { metadata: { finalizers: null } };
    stage.meanwhile = () => stage.cluster.client.patch(CRONJOBS, stage.namespace, 'report', 'merge', patch);
    assert.match(await must('rm -f'), /cronjob\/report deleted/);
  });

  it('up --exit-code-from stops the schedules too', async () => {
    write({
      test: { image: 'test:1' },
      report: { image: 'report:1', 'x-skein': { schedule: '0 3 * * *' } },
    });
    const ended = cli('up --exit-code-from test');
    await eventually('it follows the output', 10_000, () => stage.requests.some((one) => one.includes('/log?')));
    const pod = structuredClone((await list(PODS)).find((one) => one.spec.containers[0].name === 'test'));
    Object.assign(pod.status.containerStatuses[0], { ready: false, state: { terminated: { exitCode: 4 } } });
    await stage.cluster.client.updateStatus(PODS, pod);
    assert.equal((await ended).code, 4);
    assert.deepEqual(
      (await list(CRONJOBS)).map(({ spec }) => spec.suspend),
      [true],
    );
  });

  for (const [line, seconds] of [
    ['stop -t 120 web', '120'],
    ['restart --timeout 30 web', '30'],
    ['down --timeout 0 web', '0'],
    ['kill web', '0'],
    ['up --force-recreate -t 7 web', '7'],
  ] as const) {
    it(`${line} sets the time to stop on the pods that it ends, and on no others`, async () => {
      write({ web, other: web });
      await must('up');
      const before = await list(PODS);
      const seen: string[] = [];
      const watching = new AbortController();
      const watch = async () => {
        for await (const event of stage.cluster.client.watch(PODS, {
          namespace: stage.namespace,
          signal: watching.signal,
        }))
          if (event.type === 'DELETED' && before.some(({ metadata }) => metadata.uid === event.object.metadata.uid))
            return seen.push(event.object.metadata.annotations?.['skein.dev/stop-seconds'] ?? '');
        return 0;
      };
      await Promise.all([watch(), must(line)]).finally(() => watching.abort());
      assert.deepEqual([before.length, seen], [2, [seconds]]);
      assert.ok((await list(PODS)).every(({ metadata }) => !metadata.annotations['skein.dev/stop-seconds']));
    });
  }

  it('a command that fails leaves no time to stop on the pods that stay', async () => {
    write({ web });
    await must('up');
    const [{ metadata }] = (await list(PODS)) as [Json];
    const staying = { name: 'staying', namespace: stage.namespace, labels: metadata.labels, annotations: { a: 'b' } };
    await stage.cluster.client.create(PODS, {
      metadata: staying,
      spec: { containers: [{ name: 'web', image: 'web:1' }] },
    });
    assert.match((await cli('stop -t 0')).err, /timed out while the pod staying is stopping/);
    assert.deepEqual(
      (await list(PODS)).map((pod) => pod.metadata.annotations),
      [{ a: 'b' }],
    );
  });

  it('start and restart run a service again that has completed, if it is named', async () => {
    write({ report: { image: 'report:1' }, off: { image: 'report:1', scale: 0 } });
    await must('up');
    for (const command of ['start', 'restart']) {
      await stage.cluster.client.patch(DEPLOYMENTS, stage.namespace, 'report', 'merge', { spec: { replicas: 0 } });
      assert.match(await must(command), /report: has completed; skein start report runs it again/);
      await settle();
      assert.deepEqual(await running(), []);
      await must(`${command} report`);
      assert.deepEqual(await running(), ['report']);
      assert.equal((await cli(`${command} off`)).code, 1);
    }
  });

  it('up fails when a service that another waits for is unhealthy, and otherwise gives it time', async () => {
    const slow = { image: 'slow', healthcheck: { test: 'false', interval: '1s', retries: 2 } };
    write({ slow });
    assert.match((await cli('up')).err, /slow: timed out/);
    await must('down');
    write({ slow, web: { ...web, depends_on: { slow: { condition: 'service_healthy' } } } });
    assert.match((await cli('up')).err, /slow: it is unhealthy, and web waits for it/);
    assert.deepEqual(await running(), ['slow']);
  });

  it('up --remove-orphans removes the one-off containers that have finished', async () => {
    write({ web });
    const { client } = stage.cluster;
    for (const phase of ['Succeeded', 'Running']) {
      const name = phase.toLowerCase();
      const labels = { 'compose.skein.dev/project': 'shop', [ONE_OFF_LABEL]: name };
      const metadata = { namespace: stage.namespace, name, labels, annotations: { a: 'b' } };
      const pod = await client.create(PODS, { metadata, spec: { containers: [{ name: 'web', image: 'web:1' }] } });
      await client.updateStatus(PODS, { ...pod, status: { phase } } as Json);
    }
    const oneOffs = async () => (await names(PODS)).filter((name) => /^[a-z]+$/.test(name));
    await must('up');
    assert.deepEqual(await oneOffs(), ['running', 'succeeded']);
    await must('up --remove-orphans');
    assert.deepEqual(await oneOffs(), ['running']);
  });

  it('changes nothing while a peer runs the previous release, which would leave the operation waiting', async () => {
    write({ web: { image: 'web:1' } });
    await must('up');
    const { client } = stage.cluster;
    const node = await client.create(NODES, { metadata: { name: 'old' } });
    try {
      await client.updateStatus(NODES, {
        ...node,
        status: { nodeInfo: { kubeletVersion: 'v1.36.4+skein.0.5.0' } },
      } as never);
      for (const command of ['stop', 'restart', 'down'])
        assert.match((await cli(command)).err, /no project is changed while peer old runs 0\.5\.0: upgrade it/);
      assert.deepEqual(await running(), ['web']);
    } finally {
      await client.delete(NODES, '', 'old');
    }
    await must('stop');
  });

  it('up --no-recreate scales, and replaces nothing', async () => {
    write({ web });
    await must('up');
    write({ web: { ...web, image: 'web:2' } });
    await cli('up --no-recreate --scale web=3 --timeout 30s');
    const [{ spec }] = (await list(DEPLOYMENTS)) as [Json];
    assert.deepEqual([spec.replicas, spec.template.spec.containers[0].image], [3, 'web:1']);
  });

  it('ps prints templates, and filters', async () => {
    write({ web: { ...web, ports: ['127.0.0.1:8080:80'] }, other: web });
    await must('--progress plain --parallel=1 --compatibility up -d --menu=false');
    await must('stop other');
    assert.equal(
      await must('ps -a --format {{.Project}}/{{.Service}}:{{.State}}'),
      'shop/other:exited\nshop/web:running\n',
    );
    assert.equal(await must('ps --filter status=exited --services'), 'other\n');
    assert.deepEqual(JSON.parse(await must('ps --format json')).Publishers, [
      { URL: '127.0.0.1', TargetPort: 80, PublishedPort: 8080, Protocol: 'tcp' },
    ]);
    for (const wrong of ['--format {{.Nope}}', '--format {{.Name', '--format yaml', '--filter name=web'])
      assert.equal((await cli(`ps ${wrong}`)).code, 2, wrong);
  });

  it('build --build-arg holds for later builds, until build or --build', async () => {
    const client = new ProjectClient(
      new HttpClient({ clock: systemClock }, { server: gateUrl() }),
      systemClock,
      'shop',
      stage.namespace,
    );
    async function build(flags: Json, service = 'web') {
      const kept = await BuildArguments.read(client, flags);
      await kept.keep(service);
      return kept.of(service);
    }
    const variables = [['VERSION', '7']];
    for (const service of ['web', 'db']) await build({ again: { variables } }, service);
    assert.deepEqual([await build({}), await build({}, 'other')], [variables, []]);
    assert.deepEqual([await build({ build: true }), await build({}), await build({}, 'db')], [[], [], variables]);
  });
});
