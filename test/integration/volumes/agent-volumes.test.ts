/** An agent as a process with a real btrfs, and its volumes as the command line shows, saves and loads them. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chown, copyFile, mkdir, mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { ANNOTATION } from '../../../src/api/storage/claims.js';
import type { PersistentVolumeClaim } from '../../../src/api/types/core-v1.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/ports.js';
import { skein } from '../../unit/cli/terminal.js';

const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

async function portFlags(): Promise<string[]> {
  const flags: string[] = [];
  for (const name of ['api', 'p2p', 'kubelet']) flags.push(`--${name}-port`, String(await freePort()));
  return flags;
}

(able ? describe : describe.skip)('the volumes of an agent (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  let dir: string;
  let agent: ChildProcess;
  let ended: Promise<unknown>;
  /** A file in the volume of the claim `db.v1`. */
  let rows: string;

  const run = (...args: string[]) => skein([...args, '--data-dir', join(dir, 'data')]);
  async function ok(...args: string[]): Promise<string> {
    const { code, out, err } = await run(...args);
    assert.equal(code, 0, err);
    return out;
  }
  async function refused(...args: string[]): Promise<string> {
    const { code, err } = await run(...args);
    assert.equal(code, 1);
    return err;
  }
  async function apply(object: object): Promise<void> {
    await writeFile(join(dir, 'object.json'), JSON.stringify(object));
    await ok('apply', '-f', join(dir, 'object.json'));
  }
  async function claim(name: string, more = {}, namespace = 'default'): Promise<string> {
    await apply({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { namespace, name, labels: { app: name }, annotations: { [ANNOTATION.selectedNode]: 'one' } },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '20Mi' } }, ...more },
    });
    return rowsOf(name, namespace);
  }
  async function rowsOf(name: string, namespace = 'default'): Promise<string> {
    const { value: volume } = await eventually(`${name} is bound`, 30_000, async () => {
      const { spec, status } = JSON.parse(
        await ok('get', 'pvc', name, '-n', namespace, '-o', 'json'),
      ) as PersistentVolumeClaim;
      return status?.phase === 'Bound' ? spec?.volumeName : undefined;
    });
    return join(dir, 'data/volumes/btrfs/volumes', volume, 'rows');
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), 'skein-volumes-'));
    const place = ['--name', 'one', '--data-dir', join(dir, 'data'), '--kubelet-dir', join(dir, 'kubelet')];
    const network = ['--address', '127.0.0.1', '--read-only-port', '0', '--proxy-mode', 'none', ...(await portFlags())];
    const flags = [...place, ...network, '--runtime', 'fake', '--volume-gigabytes', '1'];
    const [program, ...args] = commandLine(MAIN, 'agent', ...flags);
    agent = spawn(program, args, { stdio: 'ignore' });
    ended = once(agent, 'exit');
    for (const object of ['ns/default', 'node/one', 'sc/skein-local', 'volumesnapshotclass/skein'])
      await eventually(object, 90_000, async () => (await run('get', object)).code === 0);
    rows = await claim('db.v1');
  });
  beforeEach(() => writeFile(rows, 'before'));
  after(async () => {
    agent.kill('SIGTERM');
    await ended;
    await unmountBelow(dir);
    await rm(dir, { recursive: true, force: true });
  });

  it("are shown in upstream's columns", async () => {
    const table = async (...what: string[]) =>
      (await ok('get', ...what, '-o', 'wide'))
        .replaceAll(/pvc-\S+/g, 'pvc-UID')
        .replaceAll(/\b(\d+[ms])+\b/g, '1s')
        .replaceAll(/ {2,}/g, '|')
        .trim()
        .split('\n');
    assert.deepEqual(await table('pvc'), [
      'NAME|STATUS|VOLUME|CAPACITY|ACCESS MODES|STORAGECLASS|VOLUMEATTRIBUTESCLASS|AGE|VOLUMEMODE',
      'db.v1|Bound|pvc-UID|20Mi|RWO|skein-local|<unset>|1s|Filesystem',
    ]);
    assert.deepEqual(await table('pv'), [
      'NAME|CAPACITY|ACCESS MODES|RECLAIM POLICY|STATUS|CLAIM|STORAGECLASS|VOLUMEATTRIBUTESCLASS|REASON|AGE|VOLUMEMODE',
      'pvc-UID|20Mi|RWO|Delete|Bound|default/db.v1|skein-local|<unset>|1s|Filesystem',
    ]);
    assert.deepEqual(await table('sc', 'skein-local'), [
      'NAME|PROVISIONER|RECLAIMPOLICY|VOLUMEBINDINGMODE|ALLOWVOLUMEEXPANSION|AGE',
      'skein-local (default)|volumes.skein.dev|Delete|WaitForFirstConsumer|true|1s',
    ]);
  });

  it('are plain directories outside the pool in the class skein-directory', async () => {
    const volume = basename(dirname(await claim('fast', { storageClassName: 'skein-directory' })));
    assert.ok((await stat(join(dir, 'data/volumes/plain', volume))).isDirectory());
    await ok('delete', 'pvc', 'fast');
  });

  it('go along with a backup, and come back with their owners into a volume that is empty', async () => {
    const files = join(dir, 'files');
    await chown(rows, 999, 998);
    await ok('backup', '-o', join(dir, 'backup'), '--volumes', files, '--clear-text');
    assert.deepEqual(await readdir(files), ['default.db.v1.tar']);
    assert.equal((await stat(join(files, 'default.db.v1.tar'))).mode & 0o777, 0o600);
    assert.match(await refused('volume', 'load', files), /has files: nothing was changed/);
    await rm(rows);
    assert.equal(await ok('volume', 'load', files), 'files of default/db.v1 are back\n');
    const { uid, gid } = await stat(rows);
    assert.deepEqual([await readFile(rows, 'utf8'), uid, gid], ['before', 999, 998]);
  });

  it('are in the encrypted file of a backup by default, with the paths that pods write', async () => {
    const [file, path] = [join(dir, 'whole'), join(dir, 'uploads')];
    const env = { SKEIN_BACKUP_PASSPHRASE: 'correct horse' };
    const sealed = (...args: string[]) => skein([...args, '--data-dir', join(dir, 'data')], { env });
    await mkdir(path);
    await writeFile(join(path, 'photo'), 'a photo');
    const writer = (name: string, source: object) => {
      const containers = [{ name: 'c', image: 'c', volumeMounts: [{ name: 'v', mountPath: '/v' }] }];
      const spec = {
        nodeName: 'one',
        terminationGracePeriodSeconds: 0,
        containers,
        volumes: [{ name: 'v', ...source }],
      };
      return apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec });
    };
    await writer('path', { hostPath: { path } });
    await writer('gone', { hostPath: { path: join(dir, 'absent') } });
    await writer('file', { hostPath: { path: join(dir, 'object.json') } });
    const saved = await sealed('backup', '-o', file);
    assert.match(saved.err, /whole is incomplete: it lacks the path \S+object.json of default\. To go/);
    assert.deepEqual([saved.code, /before|a photo|db\.v1/.test(await readFile(file, 'latin1'))], [1, false]);
    await rm(rows);
    assert.match(await refused('volume', 'load', file), /is encrypted/);
    assert.match((await sealed('volume', 'load', file)).err, /pod default\/path uses it/);
    assert.equal(await readFile(rows, 'utf8'), 'before');
    await ok('delete', 'pod', 'path', 'gone', 'file');
    await rm(path, { recursive: true });
    assert.match((await sealed('volume', 'load', file)).out, /files of the path \S+ of default are back/);
    assert.equal(await readFile(join(path, 'photo'), 'utf8'), 'a photo');
  });

  it('are saved over no archive, and loaded from none that is cut short or has no claim', async () => {
    const files = join(dir, 'alone');
    await writeFile(rows, Buffer.alloc(2 ** 20, 1));
    await ok('volume', 'save', files);
    assert.match(await refused('volume', 'save', files), /exists already: it is not overwritten/);
    await copyFile(join(files, 'default.db.v1.tar'), join(files, 'default.absent.tar'));
    await truncate(join(files, 'default.db.v1.tar'), 2 ** 19);
    await rm(rows);
    assert.match(
      await refused('volume', 'load', files),
      /absent: there is no such claim.*db.v1: .*the archive is cut short.*2 of 2 claims/s,
    );
    assert.equal(existsSync(rows), false);
  });

  it('begin with what a VolumeSnapshot has, and outlast it', async () => {
    const [apiGroup, kind, name] = ['snapshot.storage.k8s.io', 'VolumeSnapshot', 'then'];
    await apply({
      apiVersion: `${apiGroup}/v1`,
      kind,
      metadata: { name },
      spec: { source: { persistentVolumeClaimName: 'db.v1' } },
    });
    await eventually('the snapshot', 30_000, async () =>
      (await ok('get', 'volumesnapshot', name, '-o', 'yaml')).includes('readyToUse: true'),
    );
    await writeFile(rows, 'after');
    const restored = await claim('restored', { dataSource: { apiGroup, kind, name } });
    await ok('delete', 'volumesnapshot', name);
    await eventually(
      'its data goes',
      30_000,
      async () => (await readdir(join(dir, 'data/volumes/btrfs/snapshots'))).length === 0,
    );
    assert.equal(await readFile(restored, 'utf8'), 'before');
    const [entry = ''] = await entriesOf('default/then', 'SnapshotDeleted');
    await ok('volume', 'trash', 'restore', entry);
    assert.equal(await readFile(await rowsOf('then'), 'utf8'), 'before');
  });

  const entriesOf = async (name: string, reason: string) => {
    const { value } = await eventually(`${name} is in the trash`, 30_000, async () => {
      const lines = (await ok('volume', 'trash', 'list')).split('\n').map((line) => line.split(/ {3,}/));
      const found = lines.filter(([, claimName]) => claimName === name);
      return found.length > 0 ? found : undefined;
    });
    for (const [, , why, , , expires] of value) assert.deepEqual([why, expires], [reason, 'in 6d23h']);
    return value.map(([entry = '']) => entry);
  };

  it('come back with their deleted namespace, from the trash or from a retained volume', async () => {
    const namespace = 'shop';
    const get = async (what: string) => JSON.parse(await ok('get', what, '-n', namespace, '-o', 'json'));
    const create = (kind: string, name: string, more: object, metadata = {}) =>
      apply({ apiVersion: 'v1', kind, metadata: { namespace, name, ...metadata }, ...more });
    const createNamespace = () =>
      apply({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace, labels: { team: 'a' } } });
    const deleteNamespace = async () => {
      await ok('delete', 'ns', namespace);
      await eventually('the deletion', 60_000, async () => (await run('get', 'ns', namespace)).code === 1);
    };
    const keeping = { provisioner: 'volumes.skein.dev', reclaimPolicy: 'Retain' };
    await apply({ apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'keeping' }, ...keeping });
    await createNamespace();
    await create('ConfigMap', 'owner', {});
    const ownerReferences = [
      { apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: (await get('cm/owner')).metadata.uid },
    ];
    await create('Secret', 'password', { stringData: { is: 'secret' } }, { ownerReferences });
    await eventually('the account', 30_000, () => get('sa/default'));
    await create('ServiceAccount', 'default', { automountServiceAccountToken: false });
    await create('ConfigMap', 'earlier', {});
    await ok('delete', 'cm/earlier', '-n', namespace);
    await create('Secret', 'huge', { stringData: { is: 'x'.repeat(200_000) } });
    await writeFile(await claim('trashed', {}, namespace), 'trashed');
    await writeFile(await claim('retained', { storageClassName: 'keeping' }, namespace), 'retained');
    assert.match(await refused('undelete', namespace), /remembers no finished deletion/);
    await deleteNamespace();
    await eventually('the trash', 60_000, async () => !(await ok('get', 'pv')).includes('shop/trashed'));

    assert.match(
      await refused('undelete', namespace),
      /^Warning: secrets\/huge is no longer in the history\nerror: nothing was changed/,
    );
    for (let round = 0; round < 2; round++)
      assert.match(await ok('undelete', namespace, '--allow-incomplete'), /shop is back with 5 objects/);
    for (const name of ['trashed', 'retained'])
      assert.equal(await readFile(await rowsOf(name, namespace), 'utf8'), name);
    const { data, metadata } = await get('secret/password');
    assert.deepEqual(
      [atob(data.is), metadata.ownerReferences[0].uid],
      ['secret', (await get('cm/owner')).metadata.uid],
    );
    assert.equal((await get('sa/default')).automountServiceAccountToken, false);
    assert.equal((await get('ns/shop')).metadata.labels.team, 'a');
    assert.match(await refused('get', 'cm/earlier', '-n', namespace), /not found/);

    await rm(await rowsOf('trashed', namespace));
    await deleteNamespace();
    await createNamespace();
    assert.match(await refused('undelete', namespace), /was created again/);
  });

  it('go to the trash with their claim, from where they come back as a claim or are erased', async () => {
    const before = await claim('mistake');
    await writeFile(before, 'the only copy');
    await ok('delete', 'pvc', 'mistake');
    const [entry = ''] = await entriesOf('default/mistake', 'ClaimDeleted');
    assert.equal(existsSync(before), false);
    const restore = ['volume', 'trash', 'restore', entry];
    assert.match(await refused(...restore, '--claim', 'db.v1'), /the claim default\/db.v1 exists/);
    assert.match(await refused(...restore, '--storage-class', 'absent'), /"absent" not found/);
    assert.match(await refused('volume', 'trash', 'restore', 'one/absent'), /has no entry absent/);
    assert.equal((await run('volume', 'trash', 'restore', 'one/../../x')).code, 2);
    await ok(...restore);
    assert.equal(await readFile(await rowsOf('mistake'), 'utf8'), 'the only copy');

    await ok('delete', 'pvc', 'mistake');
    const [again = ''] = await entriesOf('default/mistake', 'ClaimDeleted');
    assert.match(await refused('volume', 'trash', 'purge', again), /Confirm with --yes/);
    assert.equal(await ok('volume', 'trash', 'purge', '--deleted', '--yes'), `${again} erased\n`);
    const names = await readdir(join(dir, 'data/volumes/btrfs/volumes'));
    assert.deepEqual(
      names.filter((name) => name.startsWith('.')),
      [],
    );
  });

  it('come back from the trash with their labels, and with a warning if their namespace has a successor', async () => {
    const createNamespace = () => apply({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team' } });
    const restore = async () => {
      const [entry = ''] = await entriesOf('team/files', 'ClaimDeleted');
      const { code, err } = await run('volume', 'trash', 'restore', entry);
      assert.equal(code, 0, err);
      assert.match(await ok('get', 'pvc', '-n', 'team', '-l', 'app=files'), /^files +Bound/m);
      return err;
    };
    await createNamespace();
    await writeFile(await claim('files', {}, 'team'), 'rows');
    await ok('delete', 'pvc/files', '-n', 'team');
    assert.equal(await restore(), '');
    await ok('delete', 'ns/team');
    await eventually('the namespace is gone', 60_000, async () => (await run('get', 'ns/team')).code !== 0);
    await createNamespace();
    assert.match(await restore(), /^Warning: the namespace team was deleted and created again/);
  });

  it('are saved with a warning if a pod has created a subvolume in them', async () => {
    execFileSync('btrfs', ['subvolume', 'create', `${rows}.d`]);
    const { code, err } = await run('volume', 'save', join(dir, 'nested'));
    assert.equal(code, 0, err);
    assert.match(err, /^Warning: the archive of pvc-\S+ is incomplete: the volume contains btrfs subvolumes/);
  });
});
