/** A Compose project whose volumes have a journal, on real hosts: it loses its machine, and no acknowledged write. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { IN_SYNC_CONDITION, markOf } from '../../src/api/storage/journal.js';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import { eventually } from '../support/eventually.js';
import { canRun, isFreezing } from '../support/frozen.js';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { commandLine, MAIN } from './harness/program.js';
import { loudlySkipped } from './harness/report.js';
import { assertInTime } from './harness/timing.js';

const NAMESPACE = '/api/v1/namespaces/notes';
/** It acknowledges a number, by printing it, once both volumes have it on their disks. */
const PROJECT = `
services:
  db:
    image: busybox:skein
    restart: always
    stop_grace_period: 1s
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin && cd /www && ln -sf /data/rows /wal/log .
        cat >cgi-bin/append <<'END'
        #!/bin/sh
        for file in /wal/log /data/rows; do echo $$QUERY_STRING | dd of=$$file oflag=append conv=notrunc,fsync 2>/dev/null || exit; done
        printf 'Content-Type: text/plain\\r\\n\\r\\nok'
        END
        chmod +x cgi-bin/append && touch /data/rows /wal/log && exec httpd -f -p 8080
    ports: ['8080:8080']
    volumes: [data:/data, wal:/wal]
volumes:
  data: {x-skein: {size: 64m, journal: true}}
  wal: {x-skein: {size: 64m}}
`;

describe('a project whose volumes have a journal', function () {
  this.timeout(240_000);
  const cluster = useCluster(3, { problems: [] });
  const acknowledged: number[] = [];
  const ending = new AbortController();
  let client = Promise.resolve();
  let directory = '';
  /** A host without a fault. */
  let safe = 1;

  const get = async (path: string): Promise<Json> => (await cluster.api(safe)).get(path);
  const place = () => ({ address: cluster.agent(safe).address, port: 8080 });
  const record = async () =>
    (await get('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases')).items.find(
      ({ metadata, spec }: Json) => metadata.name.startsWith('volume-') && spec.holderIdentity,
    );
  const pod = async () =>
    (await get(`${NAMESPACE}/pods`)).items.find(({ metadata }: Json) => !metadata.deletionTimestamp);

  async function skein(...args: string[]): Promise<string> {
    const flags = ['--data-dir', cluster.lab.dataDir(safe), '-f', join(directory, 'compose.yaml'), '-p', 'notes'];
    const { code, stdout, stderr } = await cluster.lab.exec(safe, commandLine(MAIN, ...args, ...flags), {
      timeoutMs: 150_000,
    });
    assert.equal(code, 0, stderr);
    return stdout;
  }

  /** Resolves with the hosts of the writer and of its copy, and makes the third the safe one. */
  async function inSync() {
    const { value } = await eventually('both claims are in sync', 120_000, async () => {
      const [lease, { items }] = [await record(), await get(`${NAMESPACE}/persistentvolumeclaims`)];
      const [writer, copy] = [lease?.spec.holderIdentity, markOf(lease)?.node];
      const says = ({ status }: Json) =>
        status.conditions?.some(
          ({ type, message }: Json) =>
            type === IN_SYNC_CONDITION && message.startsWith(`nodes ${writer} and ${copy} have`),
        );
      return items.every(says) && { writer: Number(writer.slice(1)), copy: Number(copy?.slice(1)) };
    });
    const hosts = value as { writer: number; copy: number };
    safe = 6 - hosts.writer - hosts.copy;
    await commitsAgain();
    return hosts;
  }

  async function commitsAgain(): Promise<void> {
    const { length } = acknowledged;
    await eventually('rows are committed', 120_000, () => acknowledged.length > length + 2, { pollMs: 50 });
  }

  async function assertNothingIsMissing(): Promise<void> {
    const expected = [...acknowledged];
    const { value: rows } = await eventually('the rows can be read', 60_000, () => rowsFile.rows(place()));
    assert.deepEqual([...new Set(expected).difference(new Set(rows))], []);
  }

  before(async function () {
    const reason = Database.reason(rowsFile);
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    directory = await mkdtemp(join(tmpdir(), 'skein-journal-'));
    await writeFile(join(directory, 'compose.yaml'), PROJECT);
    await skein('up');
    client = (async () => {
      for (let row = 1; !ending.signal.aborted; row++) {
        if (await rowsFile.commit(place(), row).catch(() => false)) acknowledged.push(row);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    })();
  });
  after(async () => {
    ending.abort();
    await client;
    await rm(directory, { recursive: true, force: true });
  });

  it('commits on while the agents of its writer and its copy restart, and starts again after its daemon', async () => {
    const { writer, copy } = await inSync();
    const before = markOf(await record())?.log;
    for (const host of [writer, copy]) {
      await cluster.agent(host).kill();
      await commitsAgain();
      await cluster.agent(host).start();
      await cluster.allReady();
    }
    await inSync();
    assert.equal(markOf(await record())?.log, before);
    assert.equal((await pod()).status.containerStatuses[0].restartCount, 0);

    const find =
      'for pid in $(grep -als "journal/daemo[n].*$0/" /proc/[0-9]*/cmdline | cut -d/ -f3); do echo $pid; done';
    const { stdout } = await cluster.lab.exec(writer, ['sh', '-c', find, cluster.lab.dataDir(writer)]);
    assert.match(stdout, /^\d+\n/);
    process.kill(Number(stdout.split('\n')[0]), 'SIGKILL');
    await eventually(
      'it has another log',
      60_000,
      async () => ![before, undefined].includes(markOf(await record())?.log),
    );
    await inSync();
    await assertNothingIsMissing();
  });

  async function loseWriter() {
    const { writer, copy } = await inSync();
    const sinceMs = performance.now();
    await cluster.lab.cut(writer);
    await cluster.agent(writer).kill();
    await cluster.lab.run('kill', writer);
    await commitsAgain();
    const database = performance.now() - sinceMs;
    assert.equal((await pod()).spec.nodeName, `h${copy}`);
    await assertNothingIsMissing();
    await cluster.lab.run('reboot', writer);
    await cluster.lab.heal(writer);
    await cluster.agent(writer).start();
    await cluster.allReady();
    return { database };
  }

  it('fails over in time, with every acknowledged write, when its machine loses power', () => assertInTime(loseWriter));

  it('leaves a writer that is cut off in an fsync, which then never runs again', async () => {
    const { writer, copy } = await inSync();
    const [id] = /\w{64}/.exec((await pod()).status.containerStatuses[0].containerID)!;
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
    assert.equal((await pod()).spec.nodeName, `h${copy}`);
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
    await eventually('the mark has gone', 60_000, async () => markOf(await record())?.node !== `h${copy}`);
    await commitsAgain();
    await cluster.lab.heal(copy);
    await cluster.allReady();
    assert.equal((await inSync()).writer, writer);
    await assertNothingIsMissing();
  });

  it('moves with a drain, and leaves no mount and no log when it is removed', async () => {
    const { writer } = await inSync();
    await cluster.kubectlMust(safe, ['drain', `h${writer}`, '--ignore-daemonsets', '--force']);
    await commitsAgain();
    await cluster.kubectlMust(safe, ['uncordon', `h${writer}`]);
    assert.notEqual((await inSync()).writer, writer);
    await assertNothingIsMissing();
    await skein('down', '--volumes');
    for (const host of [1, 2, 3])
      await eventually(`h${host} has nothing left`, 90_000, async () => {
        const list = 'ls -d "$0"/volumes/journals/* "$0"/volumes/journal-copies/pvc-*';
        return (await cluster.lab.exec(host, ['sh', '-c', list, cluster.lab.dataDir(host)])).stdout === '';
      });
  });
});
