/**
 * Makes a fixture of `test/fixtures/clusters` with the build of a release, as root:
 *
 *   SKEIN_RELEASE_COMMIT=COMMIT SKEIN_PROGRAM=UNPACKED/bundle/cli/main.js npx mocha test/release/stored/record.ts
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../e2e/harness/command.js';
import { blogFiles, COMPOSE, FIXTURES, HOSTS, ROWS, START, useStoredCluster } from './cluster.js';

const COMMIT = process.env['SKEIN_RELEASE_COMMIT'] ?? assert.fail('set SKEIN_RELEASE_COMMIT and SKEIN_PROGRAM');
const WITH_OLD_VOLUME = COMPOSE.replace(
  '\nvolumes: {',
  `
  old: {image: 'busybox:skein', restart: always, init: true, command: sleep 3600, volumes: ['old:/old']}
volumes: {old: {x-skein: {size: 20m}}, `,
);

describe(`a cluster of the release ${COMMIT}`, function () {
  this.timeout(900_000);
  const { cluster, git, root, kept, backups, skein, inDb, sql, copied } = useStoredCluster();
  const kubectl = (...words: string[]) => cluster.kubectlMust(1, ['-n', 'shop', ...words]);

  async function up(compose: string, version: number, ...flags: string[]): Promise<void> {
    await mkdir(kept('shop'), { recursive: true });
    for (const [name, text] of Object.entries({
      'compose.yaml': compose,
      'start.sh': START,
      '.env': `VERSION=${version}\n`,
    }))
      await writeFile(kept('shop', name), text);
    await skein('up', '--project-directory', kept('shop'), ...flags);
  }

  it('is recorded', async () => {
    await cluster.startAgents();
    const commands = await skein('--help');
    const has = { points: /\brewind\b/.test(commands), grants: /\baccess\b/.test(commands) };

    await up(WITH_OLD_VOLUME, 1);
    await kubectl('exec', 'old-0', '--', 'sh', '-c', 'echo deleted >/old/text; sync');
    await inDb('echo at the point >/notes/text');
    await up(COMPOSE, 2, '--remove-orphans');
    await kubectl('delete', 'pvc', 'old');

    await inDb('echo in the backup >/notes/text');
    // A repository is encrypted, so the database would take its full size there.
    await kubectl('annotate', 'pvc', 'data', 'backup.skein.dev/skip=true');
    await skein('backup', 'schedule', '--to', backups().place.url, ...backups().flags);
    await skein('backup', 'run');
    await cp(backups().directory, kept('repository'), { recursive: true });
    await skein('backup', '-o', kept('objects.backup'), '--objects-only', '--clear-text');

    const clone = await git.server.create('blog');
    const commit = await clone.push(blogFiles('one'));
    await git.git(['add', 'blog', ...git.server.flags('blog'), '--interval', '2s']);
    await git.ends('blog', commit, 'Deployed');
    await cp(git.server.file('team/blog.git'), kept('blog.git'), { recursive: true });
    if (has.grants) await skein('access', 'grant', 'dev', '-p', 'shop', '--expires', '9999d', '-o', kept('grant.yaml'));

    await sql(`create table orders as select generate_series(1, ${ROWS}) as id; select 1`);
    await inDb('echo newest >/notes/text; sync');
    // No point expires while this is invalid, so the fixture does not age.
    if (has.points) await kubectl('annotate', '--overwrite', 'pvc', '--all', 'volumes.skein.dev/points=frozen');
    await copied();
    await writeFile(kept('facts.json'), JSON.stringify({ ...has, commit }));

    // The machines lose their power while the database runs.
    for (const { host, dataDir } of cluster.agents)
      await cluster.lab.exec(host, ['fstrim', join(dataDir, 'volumes/btrfs')]);
    await cluster.killAgents();
    for (const host of HOSTS) await cluster.lab.run('kill', host);
    const mounts = (await must('findmnt', ['-rn', '-o', 'TARGET'])).split('\n').toReversed();
    for (const path of mounts.filter((one) => cluster.agents.some(({ dataDir }) => one.startsWith(`${dataDir}/`))))
      await must('umount', [path]);
    const pools = cluster.agents.map(({ dataDir }) => join(dataDir, 'volumes/pool.img')).filter(existsSync);
    for (const pool of pools) await must('fallocate', ['--dig-holes', pool]);
    const left = ['compiled', 'backups'].map((name) => `--exclude=h?/skein/${name}`);
    const members = ['kept', ...HOSTS.map((host) => `h${host}/skein`)];
    const archive = ['-c', '-f', join(FIXTURES, `${COMMIT}.tar.xz`), '-I', 'xz --lzma2=preset=6,dict=512MiB'];
    await must('tar', [...archive, '--sparse', '--numeric-owner', ...left, '-C', root, ...members], {
      timeoutMs: 600_000,
    });
  });
});
