/** Three machines that an earlier release left with a power cut start with this build. See `stored/record.ts`. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FORMATS } from '../../src/api/formats.js';
import { must } from '../e2e/harness/command.js';
import { Clone } from '../e2e/harness/git-server.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { blogFiles, FIXTURES, HOSTS, ROWS, until, useStoredCluster } from './stored/cluster.js';

for (const file of readdirSync(FIXTURES)) {
  describe(`the disks of a cluster of the release ${file.split('.')[0]}`, function () {
    this.timeout(400_000);
    const { cluster, git, root, kept, backups, as, skein, inDb, sql, writer, copied } = useStoredCluster();
    const kubectl = (...words: string[]) => cluster.kubectlMust(1, ['-n', 'shop', ...words]);
    const hasRows = (count: number) =>
      until(`${count} rows`, async () => {
        assert.deepEqual(
          [await sql('select count(*) from orders'), await inDb('cat /notes/text')],
          [`${count}`, 'newest'],
        );
        return true;
      });
    let facts: { points: boolean; grants: boolean; commit: string };
    eachGoesOn();

    /** The text of a claim that nothing mounts. */
    async function textIn(claim: string): Promise<string> {
      const spec = {
        volumes: [{ name: 'v', persistentVolumeClaim: { claimName: claim } }],
        containers: [
          {
            name: 'c',
            image: 'busybox:skein',
            command: ['cat', '/v/text'],
            volumeMounts: [{ name: 'v', mountPath: '/v' }],
          },
        ],
      };
      const name = `read-${claim}`;
      await kubectl('run', name, '--image=busybox:skein', '--restart=Never', `--overrides=${JSON.stringify({ spec })}`);
      await until(
        'the reader ends',
        async () => (await kubectl('get', 'pod', name, '-o=jsonpath={.status.phase}')) === 'Succeeded',
      );
      return (await kubectl('logs', name)).trim();
    }

    it('have every row of a database on a group of two claims', async () => {
      await must('tar', ['-x', '--numeric-owner', '-f', join(FIXTURES, file), '-C', root], { timeoutMs: 300_000 });
      facts = JSON.parse(await readFile(kept('facts.json'), 'utf8'));
      await Promise.all(cluster.agents.map((agent) => agent.start()));
      await cluster.allReady();
      await hasRows(ROWS);
    });

    it('are migrated to the newest level while the database runs', async () => {
      const pod = () => kubectl('get', 'pods', '-o=jsonpath={.items[*].status.containerStatuses[*].containerID}');
      const before = await pod();
      await skein('upgrade', '--finish');
      assert.equal((await (await cluster.api(1)).get('/skein/v1/status')).level, FORMATS.newest);
      await hasRows(ROWS);
      assert.equal(await pod(), before);
    });

    it('have a copy that takes over with a new row', async () => {
      await sql('insert into orders values (0)');
      await copied();
      const before = await writer();
      await cluster.kubectlMust(1, ['drain', `h${before}`, '--ignore-daemonsets', '--delete-emptydir-data']);
      await hasRows(ROWS + 1);
      assert.notEqual(await writer(), before);
      await cluster.kubectlMust(1, ['uncordon', `h${before}`]);
    });

    it('have the point from before an update, if the release took any', async () => {
      const listed = await skein('volume', 'points', '-p', 'shop');
      assert.equal(/^data +(\S+) .* before an update [^]*^notes +\1 /m.test(listed), facts.points, listed);
      const pools = HOSTS.map((host) => join(cluster.lab.dataDir(host), 'volumes'));
      const script = 'find "$@" -name text -type f -exec cat {} + 2>/dev/null; true';
      const texts = await must('sh', ['-c', script, 'sh', ...pools]);
      assert.equal(texts.includes('at the point'), facts.points);
    });

    it('have a deleted volume in the trash', async () => {
      const [entry = ''] = /^h\d\/\S+(?=.* shop\/old )/m.exec(await skein('volume', 'trash', 'list')) ?? [];
      await skein('volume', 'trash', 'restore', entry);
      assert.equal(await textIn('old'), 'deleted');
    });

    it('have backups that can be restored', async () => {
      await cp(kept('repository'), backups().directory, { recursive: true });
      await skein('backup', 'schedule', '--to', backups().place.url, ...backups().flags);
      const listed = await skein('backup', 'list', '--from', backups().place.url, ...backups().flags);
      const oldest = listed.match(/\b\d{8}-\d{6}\S*/g)?.toSorted()[0] ?? assert.fail(listed);
      await skein('backup', 'restore', 'shop/notes', '--as', 'shop/restored', '--backup', oldest);
      assert.equal(await textIn('restored'), 'in the backup');
      assert.match(await skein('restore', kept('objects.backup'), '--data-dir', kept('restored')), /\d+ objects/);
    });

    it('have a project that its user updates, with its data', async () => {
      await kubectl('annotate', 'pvc', '--all', 'volumes.skein.dev/points-');
      await writeFile(kept('shop/.env'), 'VERSION=3\n');
      await as(facts.grants ? kept('grant.yaml') : cluster.kubeconfig, 'up', '--project-directory', kept('shop'));
      await hasRows(ROWS + 1);
      assert.equal(await inDb('echo $VERSION'), '3');
    });

    it('have a Git source that goes on from its last commit', async () => {
      await git.serves(':8090', 'one');
      assert.equal((await git.status('blog')).deployments[0]?.commit, facts.commit);
      const origin = git.server.file('team/blog.git');
      await cp(kept('blog.git'), origin, { recursive: true });
      const clone = await Clone.of(origin, git.server.file('clones/blog'));
      await clone.git(['pull', 'origin', 'main']);
      // The server has a new port and certificate.
      await git.git(['add', 'blog', ...git.server.flags('blog'), '--yes']);
      await git.ends('blog', await clone.push(blogFiles('two')), 'Deployed');
      await git.serves(':8090', 'two');
    });
  });
}
