/** A Compose project whose volumes have a journal, on real hosts: it loses its machine, and no acknowledged write. */
import assert from 'node:assert/strict';
import { markOf } from '../../src/api/storage/journal.js';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import { eventually } from '../support/eventually.js';
import { canRun, isFreezing } from '../support/frozen.js';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { JournalProject } from './harness/journal-project.js';
import { loudlySkipped } from './harness/report.js';
import { assertInTime } from './harness/timing.js';

describe('a project whose volumes have a journal', function () {
  this.timeout(240_000);
  const cluster = useCluster(3, { problems: [] });
  const acknowledged: number[] = [];
  const ending = new AbortController();
  let client = Promise.resolve();
  const project = new JournalProject(cluster);

  async function inSync() {
    const hosts = await project.inSync();
    await commitsAgain();
    return hosts;
  }

  async function commitsAgain(): Promise<void> {
    const { length } = acknowledged;
    await eventually('rows are committed', 120_000, () => acknowledged.length > length + 2, { pollMs: 50 });
  }

  async function assertNothingIsMissing(): Promise<void> {
    const expected = [...acknowledged];
    const { value: rows } = await eventually('the rows can be read', 60_000, () => rowsFile.rows(project.place));
    assert.deepEqual([...new Set(expected).difference(new Set(rows))], []);
  }

  before(async function () {
    const reason = Database.reason(rowsFile);
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    await project.up();
    client = (async () => {
      for (let row = 1; !ending.signal.aborted; row++) {
        if (await rowsFile.commit(project.place, row).catch(() => false)) acknowledged.push(row);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    })();
  });
  after(async () => {
    ending.abort();
    await client;
    await project.close();
  });

  it('commits on while the agents of its writer and its copy restart, and starts again after its daemon', async () => {
    const { writer, copy } = await inSync();
    const before = markOf(await project.record())?.log;
    for (const host of [writer, copy]) {
      await cluster.agent(host).kill();
      await commitsAgain();
      await cluster.agent(host).start();
      await cluster.allReady();
    }
    await inSync();
    assert.equal(markOf(await project.record())?.log, before);
    assert.equal((await project.pod()).status.containerStatuses[0].restartCount, 0);

    const find =
      'for pid in $(grep -als "journal/daemo[n].*$0/" /proc/[0-9]*/cmdline | cut -d/ -f3); do echo $pid; done';
    const { stdout } = await cluster.lab.exec(writer, ['sh', '-c', find, cluster.lab.dataDir(writer)]);
    assert.match(stdout, /^\d+\n/);
    process.kill(Number(stdout.split('\n')[0]), 'SIGKILL');
    await eventually(
      'it has another log',
      60_000,
      async () => ![before, undefined].includes(markOf(await project.record())?.log),
    );
    await inSync();
    await assertNothingIsMissing();
  });

  async function loseWriter() {
    const { writer, copy } = await inSync();
    const sinceMs = performance.now();
    await project.cutPower(writer);
    await commitsAgain();
    const database = performance.now() - sinceMs;
    assert.equal((await project.pod()).spec.nodeName, `h${copy}`);
    await assertNothingIsMissing();
    await project.restorePower(writer);
    return { database };
  }

  it('fails over in time, with every acknowledged write, when its machine loses power', () => assertInTime(loseWriter));

  it('leaves a writer that is cut off in an fsync, which then never runs again', async () => {
    const { writer, copy } = await inSync();
    const [id] = /\w{64}/.exec((await project.pod()).status.containerStatuses[0].containerID)!;
    const processes = async () => {
      const { stdout } = await run('sh', ['-c', 'grep -ls "$0" /proc/[0-9]*/cgroup | cut -d/ -f3', id]);
      return (stdout.match(/\d+/g) ?? []).map(Number);
    };
    await cluster.lab.cut(writer);
    const stranded = cluster.lab.exec(writer, [
      'docker',
      'exec',
      id,
      'sh',
      '-c',
      'echo 0 | dd of=/data/stray conv=fsync',
    ]);
    await commitsAgain();
    assert.equal((await project.pod()).spec.nodeName, `h${copy}`);
    const old = await processes();
    assert.ok(old.length > 1);
    assert.deepEqual(
      old.filter((pid) => canRun(pid) && !isFreezing(pid)),
      [],
    );
    await cluster.lab.heal(writer);
    assert.notEqual((await stranded).code, 0);
    await eventually('the old container has gone', 60_000, async () => (await processes()).length === 0);
    await cluster.allReady();
    await assertNothingIsMissing();
  });

  it('goes on alone without its copy, which then does not take over', async () => {
    const { writer, copy } = await inSync();
    await cluster.lab.cut(copy);
    await eventually('the mark has gone', 60_000, async () => markOf(await project.record())?.node !== `h${copy}`);
    await commitsAgain();
    await cluster.lab.heal(copy);
    await cluster.allReady();
    assert.equal((await inSync()).writer, writer);
    await assertNothingIsMissing();
  });

  it('moves with a drain, and leaves no mount and no log when it is removed', async () => {
    const { writer } = await inSync();
    await cluster.kubectlMust(project.safe, ['drain', `h${writer}`, '--ignore-daemonsets', '--force']);
    await commitsAgain();
    await cluster.kubectlMust(project.safe, ['uncordon', `h${writer}`]);
    assert.notEqual((await inSync()).writer, writer);
    await assertNothingIsMissing();
    await project.compose('down', '--volumes');
    for (const host of [1, 2, 3])
      await eventually(`h${host} has nothing left`, 90_000, async () => {
        const list = 'ls -d "$0"/volumes/journals/* "$0"/volumes/journal-copies/pvc-*';
        return (await cluster.lab.exec(host, ['sh', '-c', list, cluster.lab.dataDir(host)])).stdout === '';
      });
  });
});
