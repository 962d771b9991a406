/** `skein backup restore --replace` on a small disk, with a damaged repository and interruptions. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, open, readdir, readFile, rm, rmdir, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Api, Json } from '../e2e/harness/api.js';
import { sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { Cluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { dump } from '../e2e/harness/report.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 240_000;
const until = waiter(PATIENCE_MS, { mostPollMs: 500 });
const RESTORES = '/apis/backup.skein.dev/v1/backuprestores';

describe('a restore that replaces data', function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = new Cluster();
  let api: Api;
  let folder: string;
  let server: BackupServer;
  /** What the newest backup has. */
  let saved: string;
  let backup: string;

  async function skein(...words: string[]): Promise<{ code: number; text: string }> {
    const { program, args, env } = cluster.agent(1).skein(...words, '--data-dir', cluster.agent(1).dataDir);
    const { code, stdout, stderr } = await run(program, args, { env, timeoutMs: PATIENCE_MS });
    console.log(`$ skein ${words.join(' ')}\n${stdout}${stderr}`);
    return { code, text: stdout + stderr };
  }
  async function succeeds(...words: string[]): Promise<string> {
    const { code, text } = await skein(...words);
    assert.equal(code, 0, text);
    return text;
  }
  const inside = (script: string) => cluster.kubectlMust(1, ['-n', 'shop', 'exec', 'db-0', '--', 'sh', '-ec', script]);
  const contents = () => until('the pod answers', () => inside('cat /path/version; md5sum /data/*'));
  const pod = () => api.get('/api/v1/namespaces/shop/pods/db-0');
  const state = async () => [await contents(), (await pod()).metadata.uid];
  const trash = async (): Promise<Json[]> =>
    JSON.parse(await succeeds('volume', 'trash', 'list', '--node', 'h1', '-o', 'json')).items;
  const write = (version: string) => inside(`echo ${version} | tee /data/version >/path/version; sync`);
  const grow = (name: string, mebibytes: number) =>
    inside(`dd if=/dev/urandom of=/data/${name} bs=1M count=${mebibytes} conv=fsync`);
  const staged = async () =>
    [...(await readdir(join(cluster.agent(1).dataDir, 'volumes/btrfs/volumes'))), ...(await readdir(folder))].filter(
      (name) => name.includes('staged-'),
    );

  /** A path that is saved beside a claim gives the backup a warning, so it must be named. */
  const replace = () => ['backup', 'restore', 'shop', '--replace', '--backup', backup];

  async function backUp(...words: string[]): Promise<void> {
    backup = /backup (\S+): saved/.exec(await succeeds('backup', ...words))![1]!;
    saved = await contents();
  }

  /** Inverts one byte in the largest pack, which holds the volume's files. A second call repairs it. */
  async function flipByte(): Promise<void> {
    const names = await readdir(join(server.directory, 'data'), { recursive: true });
    const paths = names.map((name) => join(server.directory, 'data', name));
    const packs = await Promise.all(paths.map(async (path) => ({ path, size: (await stat(path)).size })));
    const { path, size } = packs.reduce((a, b) => (b.size > a.size ? b : a));
    const at = Math.floor(size / 2);
    const byte = (await readFile(path))[at]!;
    const file = await open(path, 'r+');
    await file.write(Buffer.of(byte ^ 0xff), 0, 1, at);
    await file.close();
  }

  async function assertRefused(flags: readonly string[], reason: RegExp): Promise<void> {
    const before = [await state(), await trash()].flat().map((one) => one.id ?? one);
    const { code, text } = await skein(...replace(), ...flags);
    assert.equal(code, 1);
    assert.match(text, reason);
    assert.deepEqual(
      [await state(), await trash()].flat().map((one) => one.id ?? one),
      before,
    );
    assert.deepEqual(await staged(), []);
  }

  async function begin(): Promise<string> {
    const [, name] = /restore "(.+)" created/.exec(await succeeds(...replace(), '--no-wait'))!;
    return `${RESTORES}/${name}`;
  }
  const allEnded = () =>
    until('no restore has work left', async () =>
      (await api.list(RESTORES)).every((one) => !one.metadata.finalizers?.length),
    );

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-replacing-'));
    await cluster.openHosts(2);
    const { dataDir } = cluster.agent(1);
    await mkdir(dataDir, { recursive: true });
    await must('truncate', ['--size=1600M', `${dataDir}.img`]);
    await must('mkfs.ext4', ['-q', '-m', '0', `${dataDir}.img`]);
    await must('mount', ['-o', 'loop', `${dataDir}.img`, dataDir]);
    await rmdir(`${dataDir}/lost+found`);
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await sftpServer(join(folder, 'server'), address);
    await cluster.startAgents(PATIENCE_MS);
    api = await cluster.api(1);
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'shop' } });
    const labels = { app: 'db' };
    await api.call('POST', '/apis/apps/v1/namespaces/shop/statefulsets', {
      metadata: { name: 'db' },
      spec: {
        selector: { matchLabels: labels },
        template: {
          metadata: { labels, annotations: { 'backup.skein.dev/host-paths': 'path' } },
          spec: {
            nodeSelector: { 'kubernetes.io/hostname': 'h1' },
            terminationGracePeriodSeconds: 3,
            containers: [
              {
                name: 'db',
                image: 'busybox:skein',
                command: ['sleep', '100000'],
                volumeMounts: ['data', 'path'].map((name) => ({ name, mountPath: `/${name}` })),
              },
            ],
            volumes: [{ name: 'path', hostPath: { path: join(folder, 'db'), type: 'DirectoryOrCreate' } }],
          },
        },
        volumeClaimTemplates: [
          {
            metadata: { name: 'data' },
            spec: {
              storageClassName: 'skein-replicated',
              accessModes: ['ReadWriteOnce'],
              resources: { requests: { storage: '900Mi' } },
            },
          },
        ],
      },
    });
    await until('the pod runs', () => write('yesterday').then(() => true));
    await grow('rows', 60);
    await backUp('schedule', '--to', server.place.url, ...server.flags, '--trial-cron', 'never');
    await write('today');
  });
  eachGoesOn();
  after(async function () {
    if (this.test?.parent?.tests.some((test) => test.isFailed())) dump(await cluster.describe());
    await cluster.close();
    await server.stop();
    await rm(folder, { recursive: true });
  });

  it('stops nothing and changes nothing if one blob is damaged', async () => {
    await flipByte();
    await assertRefused([], /nothing was replaced: claim data-db-0: restic dump failed/);
    await flipByte();
  });

  it("leaves today's data in service if it is deleted before the swap", async () => {
    const before = await contents();
    const restore = await begin();
    await until('something is staged', async () => (await staged()).length > 0);
    await api.call('DELETE', restore);
    await allEnded();
    assert.deepEqual([await contents(), await staged()], [before, []]);
  });

  it('finishes its swap although it is deleted and the agent is killed, and keeps what was there', async () => {
    const restore = await begin();
    await until('the swap has begun', async () => (await api.get(restore)).status?.replaced?.isSwapping);
    await api.call('DELETE', restore);
    await cluster.agent(1).kill();
    await cluster.agent(1).start();
    await cluster.allReady(PATIENCE_MS);
    await allEnded();
    assert.deepEqual([await contents(), await staged()], [saved, []]);
    const [entry, ...others] = await trash();
    assert.deepEqual([entry.reason, entry.claim.name, others], ['Replaced', 'data-db-0', []]);
    const [aside] = (await readdir(folder)).filter((name) => name.startsWith('db.replaced-'));
    assert.equal(await readFile(join(folder, aside!, 'version'), 'utf8'), 'today\n');
    await until('both pools account for the data', async () => {
      await succeeds('volume', 'list');
      const [h1, h2] = JSON.parse(await succeeds('volume', 'list', '-o', 'json')).pools;
      return [h1.volumes, h1.trash, h2.copies, h2.trash].every((bytes) => Math.round(bytes / 2 ** 20) === 60);
    });
    await succeeds('volume', 'trash', 'purge', '--deleted', '--yes');
  });

  it('is refused with the figures if the data takes 45 % of the disk', async () => {
    await grow('more', 660);
    await backUp('run');
    await write('tomorrow');
    await assertRefused(
      [],
      /needs 7\d\d MiB beside today's 7\d\d MiB, but node h1 has room for \d+ MiB.*--allow-data-loss/,
    );
  });

  it('gives up no data for a damaged backup, even when it may', async () => {
    await flipByte();
    await assertRefused(['--allow-data-loss'], /nothing was replaced: claim data-db-0: restic dump failed/);
    await flipByte();
  });

  it("takes the room of today's data when it may", async () => {
    assert.match(await succeeds(...replace(), '--allow-data-loss'), /is not kept/);
    assert.equal(await contents(), saved);
    await allEnded();
    assert.deepEqual(await staged(), []);
  });

  it("keeps a deleted claim's data while `volume load` fills its successor, and says how to give it up", async () => {
    const archives = join(folder, 'archives');
    await succeeds('volume', 'save', archives);
    const scale = (replicas: number) =>
      cluster.kubectlMust(1, ['-n', 'shop', 'scale', 'statefulset/db', `--replicas=${replicas}`]);
    await scale(0);
    await cluster.kubectlMust(1, ['-n', 'shop', 'delete', 'pvc/data-db-0']);
    const { id } = await until('the data is in the trash', async () => (await trash())[0]);
    await scale(1);
    await until('the pod has an empty volume', async () => (await inside('ls /data')) === '');
    const { code, text } = await skein('volume', 'load', archives);
    assert.equal(code, 1);
    assert.ok(text.includes(`skein volume trash purge h1/${id}`), text);
    assert.deepEqual([(await trash())[0].id, await inside('ls -A /data')], [id, '']);
    await succeeds('volume', 'trash', 'purge', '--yes', `h1/${id}`);
    await succeeds('volume', 'load', archives);
    assert.equal(await contents(), saved);
  });
});
