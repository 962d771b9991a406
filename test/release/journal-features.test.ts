/**
 * What changes a volume beside its pod's writes, on volumes with a journal. After each, the writer loses power: its copy
 * must have that change, and the row that was acknowledged after it. Run by `scripts/release-check journal`.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { rowsFile } from '../chaos/rows-file.js';
import { sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { JournalProject } from '../e2e/harness/journal-project.js';
import { waiter } from '../support/eventually.js';

const until = waiter(150_000, { pollMs: 250 });

describe('the features of volumes, with a journal', function () {
  this.timeout(400_000);
  const cluster = useCluster(3, { problems: [] });
  const project = new JournalProject(cluster);
  let server: BackupServer | undefined;
  let last = 0;

  /** A row whose answer was lost is there twice. */
  const rows = async () => [...new Set(await until('the rows can be read', () => rowsFile.rows(project.place)))];
  const inside = (script: string) =>
    cluster.kubectlMust(project.safe, ['-n', 'notes', 'exec', 'db-0', '--', 'sh', '-c', script]);

  async function commit(): Promise<number> {
    const row = ++last;
    await until(`row ${row} is committed`, () => rowsFile.commit(project.place, row));
    return row;
  }

  async function assertTheCopyHas(expected: number[]): Promise<void> {
    assert.deepEqual(await rows(), expected);
    const { writer, copy } = await project.inSync();
    const row = await commit();
    await project.cutPower(writer);
    try {
      assert.deepEqual(await rows(), [...expected, row]);
      assert.equal((await project.pod()).spec.nodeName, `h${copy}`);
      assert.equal(await inside('cat /wal/log | uniq'), [...expected, row, ''].join('\n'));
    } finally {
      await project.restorePower(writer);
    }
  }

  before(() => project.up());
  beforeEach(async () => {
    await project.inSync();
    await commit();
  });
  after(async () => {
    await server?.stop();
    await project.close();
  });

  it('rewinds to a point, and undoes that', async () => {
    const atPoint = await rows();
    await project.compose('volume', 'points', '--take');
    const time = new Date().toISOString();
    const discarded = await commit();
    await project.compose('rewind', '--to', time, '--yes');
    await assertTheCopyHas(atPoint);
    await project.compose('rewind', '--undo', '--yes');
    await assertTheCopyHas([...atPoint, discarded]);
  });

  it('grows', async () => {
    // A file that grows can reach about twice the claim's size before it is refused.
    const fill = 'dd if=/dev/urandom of=/data/large bs=1M count=160 conv=fsync && md5sum /data/large';
    await assert.rejects(inside(fill), /quota exceeded/);
    await inside('rm /data/large');
    await project.up({ size: '256m' });
    const sum = await until('the file fits', () => inside(fill));
    await assertTheCopyHas(await rows());
    assert.equal(await inside('md5sum /data/large && rm /data/large'), sum);
  });

  it('is backed up, and replaced by that backup', async () => {
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await sftpServer(join(project.directory, 'server'), address);
    const saved = await rows();
    await project.skein('backup', 'schedule', '--to', server.place.url, ...server.flags, '--trial-cron', 'never');
    await commit();
    await project.skein('backup', 'restore', 'notes', '--replace');
    await assertTheCopyHas(saved);
  });

  it('comes back from the trash with its namespace', async () => {
    const kept = await rows();
    await cluster.kubectlMust(project.safe, ['delete', 'namespace', 'notes']);
    await project.skein('undelete', 'notes');
    await assertTheCopyHas(kept);
  });

  it('sleeps, and wakes at its copy', async () => {
    await project.up({ size: '256m', options: '{sleep_after: 1m}' });
    const { writer } = await project.inSync();
    await commit();
    const kept = await rows();
    await until('it sleeps', async () => /Sleeping/.test(await project.compose('ps')));
    await project.cutPower(writer);
    assert.deepEqual(await rows(), kept);
    await project.restorePower(writer);
    await assertTheCopyHas(kept);
  });
});
