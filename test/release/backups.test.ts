/** Backups to a real S3 server: PostgreSQL on three hosts that are all destroyed, and faults. `RCLONE` names an rclone with `serve s3`. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { backupId, type Manifest } from '../../src/api/backups/catalog.js';
import { systemClock } from '../../src/base/clock.js';
import { launchedCommand } from '../../src/platform/host/launcher.js';
import { Repository } from '../../src/features/backups/node/repository.js';
import { Restic } from '../../src/features/backups/node/restic.js';
import { s3Server, sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { dump } from '../e2e/harness/report.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { eventually, waiter } from '../support/eventually.js';

const RCLONE = process.env['RCLONE'] ?? 'rclone';
const PATIENCE_MS = 240_000;
const IMAGE = join(ROOT, 'test/database/image');
const SCHEDULE = '/apis/backup.skein.dev/v1/backupschedules/default';
const until = waiter(PATIENCE_MS, { mostPollMs: 1_000 });

describe('a cluster with PostgreSQL', function () {
  this.timeout(3 * PATIENCE_MS);
  let cluster = new Cluster();
  let folder: string;
  let server: BackupServer;
  let [rows, first] = ['', ''];

  const sql = (text: string) =>
    cluster.kubectlMust(1, ['exec', 'db-0', '--', 'psql', '-h', '/tmp', '-U', 'postgres', '-qtAc', text]);
  const checksum = () => sql("select count(*), md5(string_agg(n || text, ',' order by n)) from rows");
  const statusAt = async (host: number) => (await (await cluster.api(host)).get(SCHEDULE)).status;
  async function skein(host: number, ...words: string[]): Promise<string> {
    const { program, args, env } = cluster.agent(host).skein(...words, '--data-dir', cluster.agent(host).dataDir);
    const out = await must(program, args, { env, timeoutMs: PATIENCE_MS });
    console.log(`$ skein ${words.join(' ')}\n${out}`);
    return out;
  }

  /** The S3 server is on this machine's end of the lab's network. */
  async function newMachines(): Promise<void> {
    await cluster.openHosts(3);
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await s3Server(RCLONE, folder, address);
    await Promise.all(
      [1, 2, 3].map((host) =>
        must(IMAGE, ['load'], { env: { DOCKER_HOST: cluster.lab.dockerHost(host) }, timeoutMs: PATIENCE_MS }),
      ),
    );
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-s3-'));
    await must(IMAGE, [], { timeoutMs: 2 * PATIENCE_MS });
    await newMachines();
    await cluster.startAgents(PATIENCE_MS);
  });
  eachGoesOn();
  after(async function () {
    if (this.test?.parent?.tests.some((test) => test.isFailed())) dump(await cluster.describe());
    await cluster.close();
    await server.stop();
    await rm(folder, { recursive: true });
  });

  it('is backed up after a command in its pod', async () => {
    await cluster.kubectlMust(1, ['apply', '-f', join(ROOT, 'test/database/postgres.yaml')]);
    await until('the database answers', () => sql('select 1'));
    await sql('create table rows as select n, md5(random()::text) as text from generate_series(1, 50000) n');
    const command = JSON.stringify(['sh', '-c', 'psql -h /tmp -U postgres -c CHECKPOINT && touch /data/ran']);
    await cluster.kubectlMust(1, ['annotate', 'pod', 'db-0', `backup.skein.dev/command=${command}`]);
    rows = await checksum();
    assert.match(rows, /^50000\|/);
    const keep = ['--keep-last', '1', '--keep-daily', '0', '--keep-weekly', '0', '--keep-monthly', '0'];
    const out = await skein(
      1,
      'backup',
      'schedule',
      '--to',
      server.place.url,
      ...server.flags,
      ...keep,
      '--trial-cron',
      'never',
    );
    first = /^backup (\S+): saved/m.exec(out)?.[1] ?? assert.fail(out);
    await skein(1, 'status');
  });

  it('has the same rows after every machine was destroyed', async () => {
    await cluster.close();
    await server.stop();
    cluster = new Cluster();
    await newMachines();
    await skein(1, 'restore', '--from', server.place.url, ...server.flags, '--nodes', '3');
    await cluster.startAgents(PATIENCE_MS);
    assert.equal(await until('the database answers', checksum), rows);
    await cluster.kubectlMust(1, ['exec', 'db-0', '--', 'test', '-e', '/data/ran']);
    await cluster.kubectlMust(1, ['wait', 'pvc/data-db-0', '--for=condition=skein.dev/Copied', '--timeout=50s']);
  });

  it("prunes its own backups and not the old cluster's, also after the agent was killed in a backup", async () => {
    await skein(1, 'backup', 'schedule', '--to', server.place.url, ...server.flags, '--resume');
    const holder = cluster.agent(await cluster.holder('controllers', 1));
    await cluster.kubectlMust(1, [
      'annotate',
      '--overwrite',
      'backupschedule',
      'default',
      'backup.skein.dev/run=killed',
    ]);
    await eventually(
      'restic has a lock',
      PATIENCE_MS,
      async () => (await readdir(join(server.directory, 'locks'))).length > 0,
    );
    await holder.kill();
    await holder.start();
    await cluster.allReady(PATIENCE_MS);
    await skein(1, 'backup', 'run');
    assert.match(await skein(1, 'backup', 'list'), new RegExp(`^BACKUP.*\n.* complete .*\n${first} .* complete .*\n$`));
  });

  it('makes only an incomplete backup on the smaller side of a partition', async () => {
    await cluster.lab.split('1 2', '3');
    await until(
      'h3 is alone',
      async () => (await (await cluster.api(3)).get('/skein/v1/status')).view?.members.length === 1,
    );
    await until('both sides are asked', async () => {
      for (const host of [3, 1])
        await cluster.kubectlMust(host, [
          'annotate',
          '--overwrite',
          'backupschedule',
          'default',
          'backup.skein.dev/run=split',
        ]);
      return true;
    });
    const ended = (host: number) =>
      until(`the backup of h${host}`, async () => {
        const { lastRun } = await statusAt(host);
        return lastRun.request === 'split' && lastRun.endTime !== undefined && lastRun;
      });
    const [smaller] = await Promise.all([ended(3), ended(1)]);
    // It fails if the other side is pruning just then.
    assert.match(
      `${smaller.result} ${smaller.message}`,
      /^Incomplete it was taken without a majority|^Failed .*locked/,
    );
    await cluster.lab.join();
    await cluster.allReady(PATIENCE_MS);
    await skein(1, 'backup', 'run', '--trial');
  });
});

for (const kind of ['S3', 'SFTP']) {
  describe(`a repository on ${kind}`, function () {
    this.timeout(5 * PATIENCE_MS);
    let folder: string;
    let server: BackupServer;
    const name = { id: backupId(0, 'a'), cluster: 'c', schedule: 's' };
    const data = randomBytes(2 ** 20);
    const open = (signal = new AbortController().signal, more = {}) => {
      const deps = { command: launchedCommand, clock: systemClock, scratch: folder, machine: 'this machine' };
      return new Repository(new Restic(deps, server.place, { ...server.credentials, ...more }, signal));
    };
    async function assertIntact(): Promise<void> {
      const [backup, ...others] = await open().list();
      assert.ok(backup?.complete && others.length === 0);
      const { images } = await open().manifestOf(backup);
      await open().readPart(images ?? assert.fail('no part'), async (content) =>
        assert.ok(data.equals(await buffer(content))),
      );
    }

    before(async () => {
      folder = await mkdtemp(join(tmpdir(), 'skein-target-'));
      await mkdir(join(folder, 'root'));
      await must('mount', ['-t', 'tmpfs', '-o', 'size=4m', 'tmpfs', join(folder, 'root')]);
      server = await (kind === 'S3' ? s3Server(RCLONE, folder) : sftpServer(folder));
    });
    eachGoesOn();
    after(async () => {
      await server.stop();
      await must('umount', ['--lazy', join(folder, 'root')]);
      await rm(folder, { recursive: true });
    });

    it('is told from a missing one, and from wrong credentials', async () => {
      await assert.rejects(open().list(), { code: 'ERR_NO_REPOSITORY' });
      await open().create();
      const strangers = { accessKeyId: 'unknown', sshKey: 'not a key' };
      await assert.rejects(open(undefined, strangers).list(), {
        code: /^ERR_(BACKUP|RESTIC_TIMEOUT)$/,
        message: kind === 'S3' ? /Access Key|Access Denied|Forbidden/ : /^restic snapshots failed/,
      });
      await assert.rejects(open(undefined, { passphrase: 'another' }).list(), {
        code: 'ERR_BACKUP',
        message: /wrong password/,
      });
      const images = await open().savePart(name, 'a.tar', Readable.from([data]));
      const manifest: Manifest = { format: 1, ...name, namespaces: [], volumes: [], images, problems: [] };
      await open().commit(manifest, {});
    });

    it('keeps its backups readable when it is full', async () => {
      await assert.rejects(writeFile(join(folder, 'root/filler'), Buffer.alloc(2 ** 23)), { code: 'ENOSPC' });
      // restic retries for up to a quarter of an hour.
      await assert.rejects(
        open(AbortSignal.timeout(10_000)).savePart(
          { ...name, id: backupId(1000, 'b') },
          'b.tar',
          Readable.from([data]),
        ),
      );
      await assertIntact();
    });
  });
}
