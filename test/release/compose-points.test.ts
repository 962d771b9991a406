/** PostgreSQL, MariaDB and SQLite on three hosts get their rows back after a migration has dropped them, whatever else fails. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { copyImages } from '../e2e/harness/containerd.js';
import { ROOT } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const HOSTS = [1, 2, 3];
const until = waiter(180_000, { pollMs: 500 });

const CLIENTS = {
  pg: 'psql -h pg -U postgres -qtA -c',
  maria: 'mariadb -h maria -N shop -e',
  lite: 'sqlite3 /data/shop.db',
} as const;
const DATABASES = Object.keys(CLIENTS) as (keyof typeof CLIENTS)[];

/** From version 2 on, a Job drops the table of each server, and the SQLite service drops its own when it starts. */
const FILES = {
  'compose.yaml': `name: shop
services:
  pg:
    image: postgres:skein
    user: postgres
    command: sh /start.sh
    volumes: [./pg.sh:/start.sh:ro, 'pg:/var/lib/postgresql']
    healthcheck: {test: pg_isready -h pg, interval: 1s, retries: 120}
    stop_signal: SIGINT
  maria:
    image: mariadb:skein
    command: sh /start.sh
    volumes: [./maria.sh:/start.sh:ro, 'maria:/data']
    healthcheck: {test: mariadb-admin -h maria ping, interval: 1s, retries: 120}
  lite:
    image: mariadb:skein
    command: [sh, -c, 'sqlite3 /data/shop.db "pragma journal_mode=wal"; [ $$VERSION = 1 ] || ${CLIENTS.lite} "drop table if exists orders"; touch /ready; exec sleep 9999']
    init: true
    environment: [VERSION]
    volumes: ['lite:/data']
    healthcheck: {test: test -e /ready, interval: 1s, retries: 120}
  migrate-pg:
    image: postgres:skein
    restart: 'no'
    command: [sh, -c, '[ $$VERSION = 1 ] || ${CLIENTS.pg} "drop table if exists orders"']
    environment: [VERSION]
    depends_on: {pg: {condition: service_healthy}}
  migrate-maria:
    image: mariadb:skein
    restart: 'no'
    command: [sh, -c, '[ $$VERSION = 1 ] || ${CLIENTS.maria} "drop table if exists orders"; [ $$VERSION != broken ]']
    environment: [VERSION]
    depends_on: {maria: {condition: service_healthy}, migrate-pg: {condition: service_completed_successfully}}
  web:
    build: web
    environment: [VERSION]
    stop_grace_period: 1s
    depends_on: {migrate-maria: {condition: service_completed_successfully}}
volumes:
  pg: {x-skein: {size: 1g, max_loss: 60s}}
  maria: {x-skein: {size: 1g, max_loss: 60s}}
  lite: {x-skein: {size: 100m, max_loss: 60s}}
`,
  'pg.sh': `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || { initdb --auth=trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
  'maria.sh': `set -e
options='--no-defaults --user=root --datadir=/data/db --innodb-log-file-size=8M --innodb-buffer-pool-size=16M'
[ -d /data/db/shop ] || { mariadb-install-db $options; mkdir /data/db/shop; }
exec mariadbd $options --skip-grant-tables --socket=/tmp/socket
`,
  'web/Dockerfile': 'FROM busybox:skein\nRUN echo built >/built\nCMD ["sleep", "9999"]\n',
};

describe('three databases and a bad migration', function () {
  this.timeout(900_000);
  const cluster = useCluster(3);
  const project = useProject(cluster);
  eachGoesOn();
  /** A host that lives. */
  let safe = 1;
  let rows = 0;

  const lineOf = (words: string[]) =>
    cluster.lab.commandOn(safe, commandLine(MAIN, ...words, '--kubeconfig', cluster.agent(safe).kubeconfig));
  async function skein(...words: string[]): Promise<string> {
    const { program, args, env } = lineOf(words);
    const { code, stdout, stderr } = await run(program, args, { env, timeoutMs: 400_000 });
    assert.equal(code, 0, stdout + stderr);
    return stdout + stderr;
  }
  const kubectl = (...args: string[]) => cluster.kubectlMust(safe, ['-n', 'shop', ...args]);
  const sql = (database: keyof typeof CLIENTS, text: string, namespace = 'shop') =>
    cluster.kubectl(safe, ['-n', namespace, 'exec', `${database}-0`, '--', ...CLIENTS[database].split(' '), text]);
  const counts = (namespace?: string) =>
    Promise.all(
      DATABASES.map(async (one) => {
        const { code, stdout, stderr } = await sql(one, 'select count(*) from orders', namespace);
        return code === 0
          ? Number(stdout)
          : /orders.* (does not|doesn't) exist|no such table/.test(stderr)
            ? 'dropped'
            : stderr;
      }),
    );
  const have = (expected: number | 'dropped', namespace?: string) =>
    until(`each has ${expected}`, async () => {
      assert.deepEqual(await counts(namespace), [expected, expected, expected]);
      return true;
    });
  async function order(): Promise<void> {
    const text = `create table if not exists orders (id int); insert into orders values (${++rows})`;
    for (const one of DATABASES) {
      const { code, stderr } = await sql(one, text);
      assert.equal(code, 0, stderr);
    }
  }
  const version = async () => (await kubectl('exec', 'lite-0', '--', 'printenv', 'VERSION')).trim();
  const writerOf = async (pod: string) =>
    Number((await kubectl('get', 'pod', pod, '-o', 'jsonpath={.spec.nodeName}')).slice(1));
  const copied = () => kubectl('wait', 'pvc', '--all', '--for=condition=skein.dev/Copied', '--timeout=55s');
  async function update(to: string, ...flags: string[]) {
    await project.write({ '.env': `VERSION=${to}\n` });
    return project.skein('up', ...flags);
  }

  before(async () => {
    // Each import makes another image, so the hosts share one.
    const [image, timeoutMs, first] = [join(ROOT, 'test/database/image'), 800_000, cluster.lab.dockerHost(1)];
    for (const SKEIN_DATABASE of ['postgres', 'mariadb']) {
      await must(image, [], { env: { SKEIN_DATABASE }, timeoutMs });
      await must(image, ['load'], { env: { SKEIN_DATABASE, DOCKER_HOST: first }, timeoutMs });
    }
    const copy = 'docker -H "$0" save postgres:skein mariadb:skein | docker -H "$1" load';
    await Promise.all([2, 3].map((to) => must('sh', ['-c', copy, first, cluster.lab.dockerHost(to)], { timeoutMs })));
    await copyImages(cluster.lab, HOSTS, ['postgres:skein', 'mariadb:skein']);
    await project.write({ ...FILES, '.env': 'VERSION=1\n' });
    await project.must('up');
    await until('all are copied', copied);
  });

  it('has every acknowledged row after the command that a failed update prints', async () => {
    await order();
    const { code, stderr } = await update('broken', '--no-rollback');
    assert.equal(code, 1);
    assert.match(stderr, /with its data from before this update, run skein rollback --data\n/);
    await have('dropped');
    // A second attempt does not make the damaged data the one to return to.
    assert.equal((await update('broken', '--no-rollback')).code, 1);
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have(rows);
    assert.equal(await version(), '1');
  });

  it('goes back and forth between two versions, each with its data', async () => {
    await order();
    assert.equal((await update('2')).code, 0);
    await have('dropped');
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have(rows);
    assert.equal(await version(), '1');
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have('dropped');
    assert.equal(await version(), '2');
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have(rows);
  });

  it('undoes a failed update with its data, and not the version before it', async () => {
    await order();
    assert.equal((await update('broken')).code, 1);
    await have('dropped');
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have(rows);
    assert.equal(await version(), '1');
  });

  it('starts a copy of the past beside the project, with its built image', async () => {
    await order();
    await skein('volume', 'points', '-p', 'shop', '--take');
    await order();
    await skein('rewind', '-p', 'shop', '--to', '0s', '--as', 'then');
    await have(rows - 1, 'then');
    await until('the built image runs', () =>
      cluster.kubectlMust(safe, ['-n', 'then', 'exec', 'deploy/web', '--', 'test', '-e', '/built']).then(() => true),
    );
    await have(rows);
    await skein('delete', 'namespace', 'then');
  });

  it('finishes a rewind whose command or agent was killed', async () => {
    for (const [when, victim] of [
      [/: stopped\n/, 'command'],
      [/pg: stopped\n/, 'agent'],
      [/: rewound to /, 'command'],
    ] as const) {
      await skein('volume', 'points', '-p', 'shop', '--take');
      await order();
      const writer = await writerOf('pg-0');
      safe = (writer % 3) + 1;
      const { program, args, env } = lineOf(['rewind', '-p', 'shop', '--to', '0s', '--yes']);
      const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'ignore'] });
      const closed = once(child, 'close');
      let output = '';
      await new Promise((resolve) =>
        child.stdout.on('data', (text: Buffer) => when.test((output += text.toString())) && resolve(true)),
      );
      if (victim === 'command') child.kill('SIGKILL');
      else await cluster.agent(writer).kill();
      if (victim === 'agent')
        await cluster
          .agent(writer)
          .start()
          .then(() => cluster.allReady());
      const [code] = await closed;
      assert.equal(code, victim === 'agent' ? 0 : null, output);
      await until('it is finished', () => kubectl('wait', 'project/shop', '--for=condition=Ready', '--timeout=30s'));
      await have(rows - 1);
      await until('no point is on its way', () => skein('rewind', '-p', 'shop', '--undo', '--dry-run'));
      await skein('rewind', '-p', 'shop', '--undo', '--yes');
      await have(rows);
    }
  });

  it('has its points after the writer has lost power', async () => {
    await order();
    await until('all are copied', copied);
    const { code, stderr } = await update('3');
    assert.equal(code, 0, stderr);
    assert.doesNotMatch(stderr, /on one machine only/);
    await have('dropped');
    const lost = await writerOf('pg-0');
    safe = (lost % 3) + 1;
    await cluster.agent(lost).kill();
    await cluster.lab.run('kill', lost);
    await until('the points are known again', () => skein('volume', 'points', '-p', 'shop'));
    await skein('rollback', '-p', 'shop', '--data', '--yes');
    await have(rows);
    assert.equal(await version(), '1');
  });
});
