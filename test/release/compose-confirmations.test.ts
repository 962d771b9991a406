/** On real hosts with PostgreSQL: a rewind that hangs on its pool, and a rollback that a second tab confirms again. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { waiter } from '../support/eventually.js';
import type { Json } from '../unit/compose/project.js';

const until = waiter(90_000, { pollMs: 300 });

const FILES = {
  'compose.yaml': `name: shop
services:
  pg:
    image: postgres:skein
    user: postgres
    command: sh /start.sh
    environment: [VERSION]
    volumes: [./pg.sh:/start.sh:ro, 'pg:/var/lib/postgresql']
    healthcheck: {test: pg_isready -h pg, interval: 1s, retries: 120}
    stop_signal: SIGINT
    deploy: {placement: {constraints: [node.hostname == h2]}}
volumes:
  pg: {x-skein: {size: 1g}}
`,
  'pg.sh': `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || { initdb --auth=trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
};

describe('what was confirmed for a database', function () {
  this.timeout(300_000);
  const cluster = useCluster(2);
  const project = useProject(cluster);
  const inPod = async (...words: string[]) => (await project.must('exec', '-T', 'pg', ...words)).stdout.trim();
  const sql = (text: string) => inPod('psql', '-h', 'pg', '-U', 'postgres', '-qtA', '-c', text);
  const order = (count: number) => sql(`insert into orders select generate_series(1, ${count})`);
  const rows = async () => Number(await sql('select count(*) from orders'));
  async function deploy(version: number): Promise<void> {
    await project.write({ ...FILES, '.env': `VERSION=${version}\n` });
    await project.must('up', '--accept');
  }
  async function call(host: number, path: string, body: object = {}): Promise<Json[]> {
    const api = await cluster.api(host);
    const { text } = await api.send('POST', `/skein/v1/projects/shop/shop/${path}`, body, { timeoutMs: 120_000 });
    return text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
  }

  before(async () => {
    const [image, env] = [join(ROOT, 'test/database/image'), { DOCKER_HOST: cluster.lab.dockerHost(2) }];
    await must(image, [], { timeoutMs: 280_000 });
    await must(image, ['load'], { env, timeoutMs: 280_000 });
    await deploy(1);
    await sql('create table orders (id int)');
    await order(3);
    await deploy(2);
  });

  it('is done once if two tabs confirm it, at two peers', async () => {
    await order(2);
    const planned = await Promise.all([1, 2].map((host) => call(host, 'rollbackData?to=1&dryRun=true')));
    const [first, second] = planned.map((lines) => lines.find(({ type }) => type === 'plan').after);
    const done = await call(1, `rollbackData?to=1&after=${first}`);
    assert.equal(done.at(-1).ok, true, JSON.stringify(done));
    await order(10);
    const [refusal, end] = await call(2, `rollbackData?to=1&after=${second}`);
    assert.match(refusal.text, /has changed since this was confirmed/);
    assert.deepEqual([end.ok, await rows(), await inPod('printenv', 'VERSION')], [false, 13, '1']);
  });

  it('loses no row if its rewind is cancelled while the pool is stalled', async () => {
    const { program, args, env } = cluster
      .agent(1)
      .skein('volume', 'points', '-p', 'shop', '--take', '--kubeconfig', cluster.kubeconfig);
    await must(program, args, { env });
    const before = await rows();
    await order(47);
    await project.must('stop');
    const mounts = await cluster.lab.exec(2, ['findmnt', '-rn', '-t', 'btrfs', '-o', 'TARGET']);
    const pool = mounts.stdout.split('\n').find((one) => one.startsWith(cluster.lab.dataDir(2)))!;
    const freeze = (flag: string) => cluster.lab.exec(2, ['fsfreeze', flag, pool]);
    assert.equal((await freeze('--freeze')).code, 0, mounts.stdout);
    const rewinding = project.skein('rewind', '--to', '0s', '--yes');
    let cancelling;
    try {
      const said = async () => {
        const [{ operation }] = await call(1, 'state');
        return operation.command === 'rewind' && JSON.stringify(await call(1, 'follow', { id: operation.id }));
      };
      await until('the node has been asked', () => phaseOfRecords().then((all) => all.includes('rewinding')));
      cancelling = project.must('cancel');
      await until('it waits for the node', async () => /Waiting until the machines/.test((await said()) || ''));
      assert.equal((await call(1, 'state'))[0].operation.outcome, undefined);
    } finally {
      await freeze('--unfreeze');
    }
    assert.match((await cancelling).stderr, /All volumes have their data from before this command/);
    assert.equal((await rewinding).code, 1);
    await project.must('start');
    assert.equal(await rows(), before + 47);
  });

  async function phaseOfRecords(): Promise<string[]> {
    const secrets = await (await cluster.api(1)).list('/api/v1/namespaces/kube-system/secrets');
    return secrets.flatMap(({ data }) =>
      data?.record ? JSON.parse(Buffer.from(data.record, 'base64').toString()).progress.phase : [],
    );
  }
});
