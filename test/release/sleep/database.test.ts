/** Web services and their PostgreSQL, all asleep, on three hosts. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { isReady } from '../../../src/api/readiness.js';
import { sftpServer } from '../../e2e/harness/backup-servers.js';
import { useCluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { useProject } from '../../e2e/harness/compose.js';
import { loadPostgres, notesProject, request, Sleepers, until } from '../../e2e/harness/sleep.js';

describe('a sleeping PostgreSQL', function () {
  this.timeout(600_000);
  const cluster = useCluster(3);
  const [first, second] = [useProject(cluster), useProject(cluster)];
  const [local, replicated] = [new Sleepers(cluster, 'local'), new Sleepers(cluster, 'replicated')];
  const addRow = async (port: number) => Number((await request(local.url(port))).body);

  before(async () => {
    await loadPostgres(cluster, [1, 2, 3]);
    // A replicated volume cannot be written to in a minority, whether its pod has slept or not.
    await first.write(
      notesProject('local', 8001, { volume: 'storage_class: skein-local', placement: 'node.hostname==h1' }),
    );
    await second.write(notesProject('replicated', 8002, { volume: 'max_loss: 60s', placement: 'node.hostname!=h1' }));
    await Promise.all([first.must('up'), second.must('up')]);
    for (const port of [8001, 8002]) assert.equal(await until('the site answers', () => addRow(port)), 1);
  });

  it('is stopped in order, and woken by its web service in a minority', async () => {
    await Promise.all([local.asleep(), replicated.asleep()]);
    assert.match((await first.must('logs', 'db')).stdout, /database system is shut down/);
    await cluster.lab.split('1', '2 3');
    try {
      await until(
        'h1 is alone',
        async () => (await (await cluster.api(1)).get('/skein/v1/status')).view?.members.length === 1,
      );
      assert.equal(await addRow(8001), 2);
    } finally {
      await cluster.restore();
    }
  });

  it('is woken for the command of a backup', async () => {
    await replicated.asleep('db-0');
    await local.ready('db-0');
    const server = await sftpServer(join(first.directory, 'backups'), cluster.lab.address(1).replace(/\d+$/, '254'));
    try {
      const agent = cluster.agent(1);
      const target = ['--to', server.place.url, ...server.flags, '--trial-cron', 'never'];
      const { program, args, env } = agent.skein('backup', 'schedule', ...target, '--data-dir', agent.dataDir);
      assert.match(await must(program, args, { env, timeoutMs: 240_000 }), /^backup \S+: saved/m);
    } finally {
      await server.stop();
    }
    assert.equal(await replicated.event('db-0', 'Woken'), 'Woken by exec');
    // The command has added a row too.
    assert.equal(await addRow(8002), 3);
  });

  it('fails over with all rows when its machine is lost', async () => {
    await replicated.asleep('db-0');
    const { nodeName } = (await replicated.pod('db-0')).spec;
    const lost = Number(nodeName.slice(1));
    await cluster.agent(lost).kill();
    await cluster.lab.run('kill', lost);
    await until('it runs elsewhere', async () => {
      const pod = await replicated.pod('db-0');
      return pod.spec.nodeName !== nodeName && isReady(pod);
    });
    assert.equal(await until('the site answers', () => addRow(8002)), 4);
  });
});
