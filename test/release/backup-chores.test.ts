/** A Compose project with two busy PostgreSQL servers, on a path of its machine and in a plain directory, is backed up, copied and replaced. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { dump } from '../e2e/harness/report.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 240_000;
const IMAGE = join(ROOT, 'test/database/image');
const until = waiter(PATIENCE_MS, { mostPollMs: 1_000 });
const SERVERS = ['onpath', 'inclaim'];
const SCRIPT = `PATH=$$PATH:$$(echo /usr/lib/postgresql/*/bin); run="setpriv --reuid=postgres --regid=postgres --init-groups"
[ -s /data/pg/PG_VERSION ] || { install -d -o postgres -g postgres -m 700 /data/pg; $$run initdb -N -D /data/pg --auth=trust; }
rm -f /data/pg/postmaster.pid; exec $$run postgres -D /data/pg -k /tmp`;
/** Every transaction moves one unit between two rows, and checkpoints remove the log that would repair a torn copy. */
const LOAD = `while [ ! -e /tmp/stop ]; do psql -h /tmp -U postgres -qc "begin; update rows set v = v + 1 where n % 2 = 0;
  update rows set v = v - 1 where n % 2 = 1; commit" -c "select pg_switch_wal()" -c checkpoint; sleep 0.1; done`;

describe('the backups of a Compose project', function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = new Cluster();
  let folder: string;
  let server: BackupServer;

  const inside = (namespace: string, service: string, ...words: string[]) =>
    cluster.kubectlMust(1, ['-n', namespace, 'exec', `${service}-0`, '--', ...words]);
  const sql = (namespace: string, service: string, text: string) =>
    inside(namespace, service, 'psql', '-h', '/tmp', '-U', 'postgres', '-qtAc', text);
  const rowsIn = (namespace: string, service: string) =>
    until(`${service} answers`, async () =>
      (await sql(namespace, service, 'select count(*), sum(v) from rows')).trim(),
    );
  async function skein(...words: string[]): Promise<string> {
    const { program, args, env } = cluster.agent(1).skein(...words, '--data-dir', cluster.agent(1).dataDir);
    const { code, stdout, stderr } = await run(program, args, { env, timeoutMs: PATIENCE_MS });
    console.log(`$ skein ${words.join(' ')}\n${stdout}${stderr}`);
    assert.ok(code === 0 || words[0] === 'status', stderr);
    return stdout + stderr;
  }

  async function up(isIncluded: boolean): Promise<void> {
    const service = (...volumes: unknown[]) => ({
      image: 'postgres:skein',
      pull_policy: 'never',
      command: ['bash', '-ec', SCRIPT],
      stop_signal: 'SIGINT',
      volumes,
    });
    const bind = { type: 'bind', source: join(folder, 'db'), target: '/data' };
    const services = {
      onpath: service({ ...bind, ...(!isIncluded && { 'x-skein': { backup: false } }) }),
      inclaim: service('data:/data', `${join(folder, 'exports')}:/exports:ro`),
      files: {
        ...service(`${join(folder, 'exports')}:/exports`),
        command: ['sleep', 'infinity'],
        stop_grace_period: '1s',
      },
    };
    const file = join(folder, 'shop/compose.yaml');
    await writeFile(file, JSON.stringify({ services, volumes: { data: { 'x-skein': { storage_class: 'plain' } } } }));
    await skein('up', '-f', file);
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-chores-'));
    await mkdir(join(folder, 'shop'));
    await must(IMAGE, [], { timeoutMs: 2 * PATIENCE_MS });
    await cluster.openHosts(1);
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await sftpServer(join(folder, 'server'), address);
    await must(IMAGE, ['load'], { env: { DOCKER_HOST: cluster.lab.dockerHost(1) }, timeoutMs: PATIENCE_MS });
    await cluster.startAgents(PATIENCE_MS);
    const api = await cluster.api(1);
    const classes = '/apis/storage.k8s.io/v1/storageclasses';
    const { provisioner, volumeBindingMode } = await until('the class', () => api.get(`${classes}/skein-local`));
    await api.call('POST', classes, {
      metadata: { name: 'plain' },
      provisioner,
      volumeBindingMode,
      parameters: { directory: 'true' },
    });
    await up(false);
    for (const service of SERVERS) {
      await until(`${service} answers`, () => sql('shop', service, 'select 1'));
      await sql('shop', service, 'create table rows as select n, 0 as v from generate_series(1, 1000) n');
    }
  });
  eachGoesOn();
  after(async function () {
    if (this.test?.parent?.tests.some((test) => test.isFailed())) dump(await cluster.describe());
    await cluster.close();
    await server.stop();
    await rm(folder, { recursive: true });
  });

  it('leave out a path by choice, and a copy does not start on it', async () => {
    const out = await skein('backup', 'schedule', '--to', server.place.url, ...server.flags, '--trial-cron', 'never');
    assert.match(out, /saved the objects, 1 path and 1 volume$/m);
    assert.match(
      await skein('backup', 'restore', 'shop', '--as', 'first'),
      /StatefulSet onpath is stopped: it shares the path/,
    );
    assert.equal(await rowsIn('first', 'inclaim'), '1000|0');
    assert.doesNotMatch(await cluster.kubectlMust(1, ['-n', 'first', 'get', 'pods']), /onpath/);
    await cluster.kubectlMust(1, ['delete', 'namespace', 'first', '--wait=false']);
  });

  it('hold busy servers at one instant, and their paths', async () => {
    await up(true);
    await rowsIn('shop', 'onpath');
    for (const service of SERVERS) await inside('shop', service, 'sh', '-c', `(${LOAD}) >/dev/null 2>&1 &`);
    await until('both are busy', async () => {
      const values = await Promise.all(SERVERS.map((one) => sql('shop', one, 'select max(v) from rows')));
      return values.every((value) => Number(value) > 1);
    });
    assert.match(await skein('backup', 'run'), /^backup \S+: saved the objects, 2 paths and 1 volume$/m);
    for (const service of SERVERS) await inside('shop', service, 'touch', '/tmp/stop');
    assert.equal(await skein('backup', 'accept'), 'there is nothing to accept\n');
    await skein('backup', 'run', '--trial');
  });

  it('give a copy its own rows', async () => {
    await skein('backup', 'restore', 'shop', '--as', 'copy');
    for (const service of SERVERS) {
      assert.equal(await rowsIn('copy', service), '1000|0');
      await sql('copy', service, 'delete from rows');
      assert.equal(await rowsIn('shop', service), '1000|0');
    }
    await cluster.kubectlMust(1, ['delete', 'namespace', 'copy', '--wait=false']);
  });

  it("replace the project's data with one command, and keep what was there", async () => {
    for (const service of SERVERS) await sql('shop', service, 'delete from rows where n > 300');
    await skein('backup', 'restore', 'shop', '--replace');
    for (const service of SERVERS) assert.equal(await rowsIn('shop', service), '1000|0');
    assert.match(await skein('volume', 'trash', 'list'), /shop\/data|shop +data/);
    assert.equal((await readdir(folder)).filter((name) => name.startsWith('db.replaced-')).length, 1);
    await up(true);
    for (const service of SERVERS) assert.equal(await rowsIn('shop', service), '1000|0');
    await skein('backup', 'list');
  });
});
