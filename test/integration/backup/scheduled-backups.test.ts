/** Two peers and a worker as processes with real volumes, restic, and an SFTP server. S3, faults and PostgreSQL are in test/release/backups.test.ts. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { chown, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import type { Api, Json } from '../../e2e/harness/api.js';
import { generateKey, PASSPHRASE, sftpServer, type BackupServer } from '../../e2e/harness/backup-servers.js';
import { must, run } from '../../e2e/harness/command.js';
import { localAgents, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { dump } from '../../e2e/harness/report.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { waiter } from '../../support/eventually.js';
import { skein } from '../../unit/cli/terminal.js';

const PATIENCE_MS = 120_000;
const SCHEDULE = '/apis/backup.skein.dev/v1/backupschedules/default';
const LAYER = 'the only layer';
const digestOf = (text: string) => `sha256:${createHash('sha256').update(text).digest('hex')}`;
const inside = (namespace: string, rest: string) => `/api/v1/namespaces/${namespace}/${rest}`;

describe('scheduled backups', function () {
  this.timeout(3 * PATIENCE_MS);
  let folder: string;
  let server: BackupServer | undefined;
  let agents: LocalAgent[] = [];
  let [first, second, worker, fresh] = agents as [LocalAgent, LocalAgent, LocalAgent, LocalAgent];
  let [api, entry] = [undefined as unknown as Api, first];
  let [good, newest] = ['', ''];

  const until = waiter(PATIENCE_MS, { mostPollMs: 300 });
  const attempt = (...args: string[]) => skein([...args, '--data-dir', entry.dataDir]);
  async function ok(...args: string[]): Promise<string> {
    const { code, out, err } = await attempt(...args);
    assert.equal(code, 0, err);
    return out;
  }
  const target = () => server ?? assert.fail('there is no server');
  const start = (agent: LocalAgent, ...flags: string[]) =>
    agent.start(MAIN, '--volume-gigabytes', '1', '--kubelet-dir', `${agent.dataDir}-kubelet`, ...flags);

  /** The file `rows` of a claim, once its volume is on one of these machines. */
  const rowsOf = (namespace: string, claim: string, ...machines: LocalAgent[]) =>
    until(`${namespace}/${claim} is bound`, async () => {
      const { spec, status } = await api.get(inside(namespace, `persistentvolumeclaims/${claim}`));
      for (const { dataDir } of status.phase === 'Bound' ? machines : []) {
        const path = join(dataDir, 'volumes/btrfs/volumes', spec.volumeName);
        if (await stat(path).catch(() => undefined)) return join(path, 'rows');
      }
      return undefined;
    });
  const contentOf = async (...where: Parameters<typeof rowsOf>) => readFile(await rowsOf(...where), 'utf8');
  const running = (namespace: string, pod: string) =>
    until(
      `${namespace}/${pod} runs`,
      async () => (await api.get(inside(namespace, `pods/${pod}`))).status.phase === 'Running',
    );

  async function createPod(name: string, { name: nodeName }: LocalAgent, storageClassName: string): Promise<void> {
    const spec = { storageClassName, accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '20Mi' } } };
    await api.call('POST', inside('shop', 'persistentvolumeclaims'), { metadata: { name }, spec });
    const containers = [
      { name: 'c', image: 'app', command: ['sleep', '3600'], volumeMounts: [{ name: 'data', mountPath: '/data' }] },
    ];
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: name } }];
    await until('the pod is created', () =>
      api.call('POST', inside('shop', 'pods'), { metadata: { name }, spec: { nodeName, containers, volumes } }),
    );
    await running('shop', name);
  }

  /** As `skein up` applies it. Resolves with the ports that the Service then has. */
  async function applyService(namespace: string, ...ports: number[]): Promise<number[]> {
    const spec = { ports: ports.map((port) => ({ name: `p${port}`, port })) };
    const service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'web' }, spec };
    const path = inside(namespace, 'services/web?fieldManager=compose&force=true');
    const { body, text } = await api.send('PATCH', path, JSON.stringify(service), {
      type: 'application/apply-patch+yaml',
    });
    return body?.spec?.ports.map(({ port }: Json) => port) ?? assert.fail(text);
  }

  async function pushImage(): Promise<void> {
    const upload = async (text: string, mediaType: string) => {
      const { status } = await api.send('POST', `/v2/shop/web/blobs/uploads/?digest=${digestOf(text)}`, text, {
        type: 'application/octet-stream',
      });
      assert.equal(status, 201);
      return { mediaType, digest: digestOf(text), size: text.length };
    };
    const type = 'application/vnd.oci.image.manifest.v1+json';
    const config = await upload('{}', 'application/vnd.oci.image.config.v1+json');
    const layers = [await upload(LAYER, 'application/vnd.oci.image.layer.v1.tar')];
    const { status, text } = await api.send(
      'PUT',
      '/v2/shop/web/manifests/1',
      { schemaVersion: 2, mediaType: type, config, layers },
      { type },
    );
    assert.equal(status, 201, text);
  }
  async function layerOf(namespace: string): Promise<string> {
    const { layers } = (await api.send('GET', `/v2/${namespace}/web/manifests/1`)).body;
    return (await api.send('GET', `/v2/${namespace}/web/blobs/${layers[0].digest}`)).text;
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-backups-'));
    agents = await localAgents(4, folder, 'machine');
    [first, second, worker, fresh] = agents as [LocalAgent, LocalAgent, LocalAgent, LocalAgent];
    entry = first;
    await start(first);
    server = await sftpServer(join(folder, 'server'));
    await first.ready(1);
    api = await first.open();
    const token = async (...flags: string[]) => (await until('a token', () => ok('token', 'create', ...flags))).trim();
    await start(second, '--join', await token());
    await start(worker, '--join', await token('--worker'));
    await second.ready(2);
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'shop', labels: { team: 'sales' } } });
    await api.call('POST', inside('shop', 'secrets'), {
      metadata: { name: 'login' },
      stringData: { password: 'before' },
    });
    await until('all nodes are there', async () => (await api.list('/api/v1/nodes')).length === 3);
    await Promise.all([
      createPod('db', second, 'skein-replicated'),
      createPod('files', worker, 'skein-local'),
      pushImage(),
    ]);
    await writeFile(await rowsOf('shop', 'db', second), 'rows of db');
    await chown(await rowsOf('shop', 'db', second), 999, 998);
    await writeFile(await rowsOf('shop', 'files', worker), 'rows of files');
    const deep = `${'d'.repeat(249)}/`.repeat(20);
    await must('mkdir', ['-p', join(dirname(await rowsOf('shop', 'files', worker)), deep)]);
    await applyService('shop', 80, 81);
    // It stays Terminating for as long as its pod runs.
    await api.send('DELETE', inside('shop', 'persistentvolumeclaims/files'));
    assert.ok((await api.get(inside('shop', 'persistentvolumeclaims/files'))).metadata.deletionTimestamp);
  });
  eachGoesOn();
  after(async function () {
    if (this.test?.parent?.tests.some((test) => test.isFailed()))
      for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all([...agents.map((agent) => agent.kill()), server?.stop()]);
    await unmountBelow(folder);
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  });

  it('save objects, images and the volumes of peers and workers, and then try a restore', async () => {
    const keep = ['--keep-last', '1', '--keep-daily', '0', '--keep-weekly', '0', '--keep-monthly', '0'];
    const when = ['--cron', '@every 1000h', '--trial-cron', '@every 1000h'];
    const out = await ok('backup', 'schedule', '--to', target().place.url, ...target().flags, ...keep, ...when);
    good = /^backup (\S+): saved the objects, the images and 2 volumes$/m.exec(out)?.[1] ?? assert.fail(out);
    const trial = await until('the trial restore', async () => {
      const { lastTrial } = (await api.get(SCHEDULE)).status;
      return lastTrial?.endTime !== undefined && lastTrial;
    });
    assert.deepEqual([trial.result, trial.backup], ['Succeeded', good], trial.message);
    assert.match(trial.message, / and 2 volumes$/);
    assert.match(await ok('status'), /^default +\S+ ago +\S+ ago +Succeeded /m);
    assert.match((await api.send('GET', '/metrics')).text, /^skein_backup_age_seconds\{schedule="default"\} \d+$/m);
  });

  it('can be read with restic alone', async () => {
    const script = `restic dump --tag "backup=$1,part" --path /shop.files.tar latest /shop.files.tar | tar -xO ./rows
      restic dump --tag complete latest /objects.json`;
    const env = {
      RESTIC_REPOSITORY: target().directory,
      RESTIC_PASSWORD: PASSPHRASE,
      RESTIC_CACHE_DIR: join(folder, 'cache'),
    };
    const text = await must('sh', ['-ec', script.replaceAll('restic', 'restic -q --no-lock'), 'sh', good], { env });
    assert.ok(text.startsWith('rows of files{'), text.slice(0, 200));
    const { items } = JSON.parse(text.slice('rows of files'.length));
    assert.equal(
      items.find(({ kind, metadata }: Json) => kind === 'Secret' && metadata.name === 'login').data.password,
      btoa('before'),
    );
  });

  it('leave no secret in a log or on the worker, and nothing to the users of a namespace', async () => {
    for (const agent of [first, second, worker]) assert.ok(!(await agent.log).includes(PASSPHRASE));
    assert.ok(!(await readdir(worker.dataDir)).includes('backups'));
    const found = await run('grep', [
      '-rlF',
      '-e',
      PASSPHRASE,
      '-e',
      btoa(PASSPHRASE),
      '--exclude=pool.img',
      '-D',
      'skip',
      worker.dataDir,
    ]);
    assert.equal(found.stdout, '');
    const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' };
    const binding = { metadata: { name: 'owner' }, roleRef, subjects: [{ kind: 'User', name: 'owner' }] };
    await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings', binding);
    const may = async (resourceAttributes: object) =>
      (
        await api.call('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', {
          spec: { user: 'owner', resourceAttributes },
        })
      ).status.allowed;
    await until('the binding counts', () => may({ verb: 'create', resource: 'pods', namespace: 'shop' }));
    for (const resource of ['backupschedules', 'backuprestores']) {
      assert.equal((await api.send('GET', `/apis/backup.skein.dev/v1/namespaces/shop/${resource}`)).status, 404);
      for (const verb of ['create', 'list'])
        assert.equal(await may({ verb, group: 'backup.skein.dev', resource }), false);
    }
  });

  it('refuse a server with another host key', async () => {
    await generateKey(join(folder, 'other'));
    const { code, err } = await attempt(
      'backup',
      'list',
      '--from',
      target().place.url,
      ...target().flags,
      '--host-key-file',
      join(folder, 'other.pub'),
    );
    assert.equal(code, 1);
    assert.match(err, /unable to start the sftp session/);
  });

  it('warn when the command in a pod fails, and keep the last backup that is good for its namespace', async () => {
    await writeFile(await rowsOf('shop', 'db', second), 'later rows');
    const annotations = { 'backup.skein.dev/command': '["no-such-program"]' };
    await api.send(
      'PATCH',
      inside('shop', 'pods/db'),
      { metadata: { annotations } },
      { type: 'application/merge-patch+json' },
    );
    const { code, err } = await attempt('backup', 'run');
    assert.equal(code, 0);
    assert.match(err, /with warnings: claim shop\/db: the command in pod db failed: .*no-such-program/);
    const warning = (await api.get('/skein/v1/status')).warnings.join('\n');
    assert.match(warning, /backup schedule default: the last backup saved .* with warnings/);
    await ok('backup', 'schedule', '--suspend');
    newest = (await api.get(SCHEDULE)).status.lastGoodBackup;
    assert.match(await ok('backup', 'list'), new RegExp(`\n${newest} .* complete .*\n${good} .* complete `));
    await until('the Event', async () =>
      (await api.list('/api/v1/events')).some(
        ({ reason, involvedObject }: Json) => reason === 'BackupWarning' && involvedObject.name === 'default',
      ),
    );
  });

  it('restore a namespace under another name, from the last backup that has all of it', async () => {
    const all = [first, second, worker];
    assert.match(await ok('backup', 'restore', 'shop', '--as', 'copy'), /2 of 2 volumes are restored\n$/);
    assert.equal(await contentOf('copy', 'db', ...all), 'rows of db');
    assert.equal(await contentOf('copy', 'files', ...all), 'rows of files');
    assert.equal((await api.get('/api/v1/namespaces/copy')).metadata.labels.team, 'sales');
    assert.equal((await api.get(inside('copy', 'secrets/login'))).data.password, btoa('before'));
    assert.equal(await layerOf('copy'), LAYER);
    await running('copy', 'db');
    assert.deepEqual(await applyService('copy', 80), [80]);
  });

  it('fail a restore that has nothing to restore', async () => {
    const { code, err } = await attempt('backup', 'restore', 'shop', '--as', 'copy');
    assert.equal(code, 1);
    assert.match(err, /PersistentVolumeClaim db exists and was left as it is.*nothing was restored/s);
  });

  it('restore one claim, but not over one that exists', async () => {
    assert.match((await attempt('backup', 'restore', 'shop/db')).err, /the claim shop\/db exists/);
    await ok('backup', 'restore', 'shop/db', '--as', 'shop/earlier', '--backup', good);
    const { uid, gid } = await stat(await rowsOf('shop', 'earlier', second));
    assert.deepEqual([await contentOf('shop', 'earlier', second), uid, gid], ['rows of db', 999, 998]);
    assert.equal(await contentOf('shop', 'db', second), 'later rows');
  });

  it('restore the whole cluster onto a new machine from the target alone', async () => {
    await Promise.all([first, second, worker].map((agent) => agent.kill()));
    entry = fresh;
    assert.match(
      await ok('restore', '--from', target().place.url, ...target().flags),
      new RegExp(`^backup ${newest} of cluster`),
    );
    await start(fresh);
    await fresh.ready(1);
    api = await fresh.open();
    for (const name of ['db', 'files']) {
      await running('shop', name);
      assert.equal(await contentOf('shop', name, fresh), name === 'db' ? 'later rows' : 'rows of files');
    }
    assert.deepEqual(
      (await api.list('/api/v1/nodes')).map(({ metadata }: Json) => metadata.name),
      [fresh.name],
    );
    assert.equal(await layerOf('shop'), LAYER);
    assert.equal((await api.get(SCHEDULE)).spec.suspend, true);
    await until(
      'the restore is completed',
      async () => (await api.list('/apis/backup.skein.dev/v1/backuprestores'))[0].status.phase === 'Completed',
    );
  });
});
