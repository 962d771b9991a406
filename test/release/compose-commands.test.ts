/** The everyday commands of Docker Compose, and what they must not delete or run again, with real containers. */
import assert from 'node:assert/strict';
import { cp, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { waiter } from '../support/eventually.js';

const FIXTURES = join(ROOT, 'test/fixtures/compose');
const common = { image: 'busybox:skein', restart: 'always', command: 'sleep 9999', stop_grace_period: '1s' };
const until = waiter(90_000, { pollMs: 500 });

describe('the commands of a Compose project', function () {
  this.timeout(300_000);
  const cluster = useCluster(1);
  const project = useProject(cluster);
  const write = (name: string, services: object, volumes: object = {}) =>
    project.write({ 'compose.yaml': JSON.stringify({ name, services, volumes }) });
  async function type(line: string, code = 0): Promise<string> {
    const [command = '', ...words] = line.split(' ');
    const result = await project.skein(command, ...words);
    console.log(`$ skein ${line}\n${result.stderr}${result.stdout}`);
    assert.equal(result.code, code);
    return result.stderr + result.stdout;
  }
  const inside = async (service: string, script: string) =>
    (await project.must('exec', service, 'sh', '-c', script)).stdout;
  const restore = async (claim: string) => {
    const trash = (...words: string[]) => {
      const { program, args, env } = cluster
        .agent(1)
        .skein('volume', 'trash', ...words, '--kubeconfig', cluster.kubeconfig);
      return must(program, args, { env });
    };
    const entry = async () => (await trash('list')).split('\n').find((line) => line.includes(` ${claim} `));
    await until(async () => (await entry()) !== undefined);
    await trash('restore', (await entry())!.split(' ')[0]!);
  };

  it('delete data that is only in a container only when asked, and then into the trash', async () => {
    const env = { DOCKER_HOST: cluster.lab.dockerHost(1) };
    await must('docker', ['build', '-t', 'store:1', '-'], { env, input: 'FROM busybox:skein\nVOLUME /srv/rows\n' });
    await cp(join(FIXTURES, 'project'), project.directory, { recursive: true });
    const objects = await readFile(join(FIXTURES, '400d1ee9.jsonl'), 'utf8');
    await project.write({ 'objects.json': objects.replaceAll('10Gi', '100Mi') });
    await cluster.createNamespace('earlier', 1);
    const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', 'earlier', ...args]);
    async function deployEarlier(count: number, ...flags: string[]) {
      await kubectl(
        'apply',
        '--server-side',
        '--field-manager=skein-up',
        '-f',
        join(project.directory, 'objects.json'),
        ...flags,
      );
      await until(
        async () => (await cluster.readyPods(1, 'earlier', 'compose.skein.dev/service!=restore')).length === count,
      );
    }
    await deployEarlier(4);
    await kubectl('wait', '--for=condition=Complete', 'job', '--all');
    await inside('app', 'echo newer >/data/row');
    await inside('bare', 'echo a >/srv/rows/row; echo b >/cache/row');
    await inside('nested', 'echo c >/srv/rows/row');
    for (const line of ['restart bare', 'up --accept', 'down'])
      assert.match(await type(line, 1), /bare: what it wrote to .*\/srv\/rows is only in its container/);
    await type('up --accept app worker');
    assert.equal(await inside('app', 'cat /data/row'), 'newer\n');
    assert.equal(await inside('bare', 'cat /srv/rows/row /cache/row'), 'a\nb\n');
    assert.equal(await inside('nested', 'cat /srv/rows/row'), 'c\n');
    await type('down -v');

    await deployEarlier(1, '-l', 'compose.skein.dev/service=bare');
    await inside('bare', 'echo drained >/srv/rows/row');
    await kubectl('delete', 'pods', '--all');
    await until(async () => (await cluster.readyPods(1, 'earlier', 'compose.skein.dev/service')).length === 1);
    await type('down --discard-container-data');
    await restore('earlier/bare-anonymous');
    await type('up --accept bare');
    assert.equal(await inside('bare', 'cat /srv/rows/row'), 'drained\n');
    await type('down');
  });

  it('stops in the order of depends_on, and keeps directories and restored volumes', async () => {
    const db = {
      ...common,
      command: "nc -ll -p 80 -e sh -c 'head -1 >>/data/rows'",
      volumes: ['rows:/data', './photos:/photos'],
    };
    const command = `sh -c 'trap "sleep 3; echo flushed | nc -w 2 db 80; exit" TERM; while sleep 0.3; do :; done'`;
    const app = { ...common, command, stop_grace_period: '20s', depends_on: ['db'] };
    await write('order', { db, app, agent: { ...common, deploy: { mode: 'global' } } }, { rows: {} });
    await cluster.lab.docker(1, 'volume', 'create', 'order_rows');
    assert.match(
      await type('up -d --accept'),
      /Docker has the volume order_rows.*--import[^]*has one machine, so .* no copy/,
    );
    await inside('db', 'echo photo >/photos/one');
    await type('stop');
    assert.equal(await type('ps -q'), '');
    await type('start');
    await type('down -v');
    await restore('order/rows');
    await type('up db');
    assert.equal(await inside('db', 'cat /data/rows /photos/one'), 'flushed\nflushed\nphoto\n');
    await type('down');
  });

  it('lets a migration outlast its health check and the timeout', async () => {
    const healthcheck = { test: 'pidof httpd', interval: '1s', timeout: '1s', retries: 1 };
    const app = (first: string) => ({
      ...common,
      healthcheck,
      volumes: ['data:/data'],
      command: `sh -c '${first}; exec httpd -f'`,
    });
    await write('slow', { app: app('true') }, { data: {} });
    await type('up');
    await write('slow', { app: app('echo begun >>/data/log; until [ -e /go ]; do sleep 1; done') }, { data: {} });
    assert.match(
      await type('up --timeout 25s', 1),
      /timed out .*did not pass[^]*not rolled back: the new version of app has run, and the volume data has changed/,
    );
    await inside('app', 'touch /go');
    await type('up');
    assert.equal(await inside('app', 'cat /data/log'), 'begun\n');
    await type('down');
  });

  it('restarts and rolls back a server with restart: "no"', async () => {
    for (const REV of [1, 2]) {
      await write(
        'server',
        { db: { ...common, restart: 'no', environment: { REV }, volumes: ['rows:/data'] } },
        { rows: {} },
      );
      await type('up');
    }
    const before = await type('ps -q');
    await type('restart');
    assert.notEqual(await type('ps -q'), before);
    await type('rollback');
    assert.equal(await inside('db', 'echo $REV'), '1\n');
    await type('down');
  });

  it('takes the everyday flags', async () => {
    await project.write({
      'app.conf': 'one\n',
      Dockerfile: 'FROM busybox:skein\nRUN echo keeper:x:70:71::/:/bin/sh >>/etc/passwd\n',
    });
    await write('flags', { app: { ...common, image: undefined, build: '.', volumes: ['./app.conf:/app.conf:ro'] } });
    await type('up -d --build --remove-orphans --wait');
    assert.match(await type('exec --user keeper app id'), /^uid=70\(keeper\) gid=71/);
    await project.write({ 'app.conf': 'two\n' });
    await type('restart');
    assert.equal(await inside('app', 'cat /app.conf; touch /mark'), 'two\n');
    await type('build');
    await type('pull');
    assert.match(await type('up --no-build'), /^No changes/m);
    await type('up --force-recreate app');
    await inside('app', 'test ! -e /mark');
    await type('run -d --name once -p 8099:80 app httpd -f -h /');
    await type('run --rm --name once app true', 1);
    const { program, args, env } = cluster.lab.commandOn(1, [
      'curl',
      '-sm2',
      '--noproxy',
      '*',
      `${cluster.agent(1).address}:8099/app.conf`,
    ]);
    await until(async () => (await must(program, args, { env }).catch(String)).trim() === 'two');
    await type('down');
  });

  it('deploys at the next up what pull has found', async () => {
    const env = { DOCKER_HOST: cluster.lab.dockerHost(1) };
    await cluster.createNamespace('pulls', 1);
    await write('pulls', { app: { ...common, image: 'skein.internal/pulls/tool:latest' } });
    for (const version of [1, 2]) {
      await must('docker', ['build', '-t', 'tool:latest', '-'], {
        env,
        input: `FROM busybox:skein\nENV V=${version}\n`,
      });
      const push = cluster
        .agent(1)
        .skein('image', 'push', 'tool:latest', '-n', 'pulls', '--kubeconfig', cluster.kubeconfig);
      await must(push.program, push.args, { env: { ...push.env, ...env } });
      assert.equal((await type('pull')).includes('has a new image'), version === 2);
      await type('up -d');
      assert.equal(await inside('app', 'echo $V'), `${version}\n`);
    }
    await type('down');
  });
});
