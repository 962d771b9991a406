/** An agent as it is started on a machine: backed up while it runs, ruined, and restored in its place. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, copyFile, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { REVISION_GAP } from '../../../src/store/backup/restored-store.js';
import { run } from '../../e2e/harness/command.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/ports.js';
import { skein } from '../../unit/cli/terminal.js';
import { defaultKubectl } from '../../e2e/harness/kubectl.js';

const KUBECTL = defaultKubectl ?? 'kubectl';

const erase = (path: string) => unmountBelow(path).then(() => rm(path, { recursive: true, force: true }));

describe('a cluster of one machine', function () {
  this.timeout(180_000);
  let dir: string;
  let dataDir: string;
  let child: ChildProcess | undefined;
  let ports: string[];

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), 'skein-restore-'));
    dataDir = join(dir, 'data');
    ports = [];
    for (const name of ['api', 'p2p', 'kubelet']) ports.push(`--${name}-port`, String(await freePort()));
  });
  afterEach(() => stop('SIGTERM'));
  after(() => erase(dir));

  async function start(): Promise<void> {
    const place = ['--name', 'one', '--data-dir', dataDir, '--address', '127.0.0.1', '--read-only-port', '0'];
    const [program, ...args] = commandLine(
      MAIN,
      'agent',
      ...place,
      ...ports,
      '--runtime',
      'fake',
      '--proxy-mode',
      'none',
    );
    child = spawn(program, args, { stdio: 'ignore' });
    await eventually('the agent', 90_000, async () => {
      assert.equal(child?.exitCode, null, 'the agent ended');
      // A controller makes the namespace a moment after the API answers.
      return (await skein(['get', 'ns', 'default', '--data-dir', dataDir])).code === 0;
    });
  }

  async function stop(signal: NodeJS.Signals): Promise<void> {
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    const gone = once(child, 'exit');
    child.kill(signal);
    await gone;
  }

  const ok = async (...args: string[]) => {
    const { code, out, err } = await skein([...args, '--data-dir', dataDir]);
    assert.equal(code, 0, err);
    return out;
  };
  const apply = async (name: string, text: string) => {
    const file = join(dir, `${name}.yaml`);
    await writeFile(file, `apiVersion: v1\nkind: ConfigMap\nmetadata: {name: ${name}}\ndata: {text: ${text}}\n`);
    await ok('apply', '-f', file);
  };
  const get = async (name: string) =>
    JSON.parse(await ok('get', 'cm', name, '-o', 'json')) as {
      data: { text: string };
      metadata: { resourceVersion: string; uid: string };
    };

  async function asNobodySpecial(): Promise<string> {
    const asBob = ['--kubeconfig', join(dataDir, 'admin.kubeconfig'), '--as', 'bob'];
    return (await run(KUBECTL, [...asBob, 'create', '--raw', '/skein/v1/backup', '-f', '/dev/null'])).stderr;
  }

  it('is saved while it runs and comes back as it was, for its users too', async () => {
    const backup = join(dir, 'backup');
    await start();
    await apply('kept', 'before');
    const kept = await get('kept');
    const passphrase = ['--passphrase-file', join(dir, 'passphrase')];
    await writeFile(join(dir, 'passphrase'), 'correct horse\n');
    assert.match((await skein(['backup', '-o', backup, '--data-dir', dataDir])).err, /needs a passphrase/);
    assert.match(
      await ok('backup', '--with-ca', '-o', backup, ...passphrase),
      /^\d+ objects as of revision \d+ saved to /,
    );
    assert.equal((await stat(backup)).mode & 0o777, 0o600);
    const again = await skein(['backup', '-o', backup, '--data-dir', dataDir]);
    assert.match(again.err, /^error: .* exists already: it is not overwritten\n$/);
    await copyFile(join(dataDir, 'admin.kubeconfig'), join(dir, 'old.kubeconfig'));
    assert.match(await asNobodySpecial(), /Forbidden/);
    await apply('kept', 'after');
    await apply('late', 'gone');
    const [program, ...args] = commandLine(MAIN, 'store', 'verify', '--data-dir', dataDir);
    const running = await run(program, args);
    assert.match(running.stderr, /is in use by another process: stop its agent first/);
    await stop('SIGKILL');

    assert.match(await ok('store', 'verify'), /\nProblems: +0\n$/);
    assert.match(await ok('store', 'dump', 'cm/kept'), /text: after/);
    assert.match((await skein(['restore', backup, '--data-dir', dataDir])).err, /is encrypted/);
    const refused = await skein(['restore', backup, '--data-dir', dataDir, ...passphrase]);
    assert.deepEqual([refused.code, refused.out], [1, '']);
    assert.match(refused.err, /holds a cluster already/);
    await ok('restore', backup, '--replace', ...passphrase);

    await start();
    const restored = await get('kept');
    assert.equal(restored.data.text, 'before');
    assert.equal(restored.metadata.uid, kept.metadata.uid);
    assert.equal((await skein(['get', 'cm', 'late', '--data-dir', dataDir])).code, 1);
    await apply('new', 'text');
    assert.ok(Number((await get('new')).metadata.resourceVersion) > REVISION_GAP);
    const asBefore = await skein(['get', 'cm', 'kept', '--kubeconfig', join(dir, 'old.kubeconfig')]);
    assert.equal(asBefore.code, 0, asBefore.err);
    await stop('SIGTERM');

    // The next damage is found, too.
    const current = join(dataDir, 'store', 'CURRENT');
    await chmod(current, 0o600);
    await writeFile(current, 'MANIFEST-999999\n');
    const verified = await skein(['store', 'verify', '--data-dir', dataDir]);
    assert.equal(verified.code, 1);
    assert.match(verified.out, /^MANIFEST-999999: is missing$/m);
    assert.equal(await readFile(current, 'utf8'), 'MANIFEST-999999\n', 'nothing is repaired in place');
  });

  it('starts no pod on a new machine before its path has the saved files', async () => {
    const [backup, path] = [join(dir, 'with-path'), join(dir, 'uploads')];
    const state = async () =>
      JSON.parse(await ok('get', 'pod', 'web', '-o', 'json')).status.containerStatuses?.[0].state;
    const runs = () => eventually('the pod runs', 60_000, async () => (await state())?.running !== undefined);
    await erase(dataDir);
    await mkdir(path);
    await writeFile(join(path, 'photo'), 'a photo');
    await start();
    const spec = {
      containers: [{ name: 'c', image: 'c', volumeMounts: [{ name: 'v', mountPath: '/v' }] }],
      volumes: [{ name: 'v', hostPath: { path, type: 'DirectoryOrCreate' } }],
    };
    await writeFile(
      join(dir, 'pod.json'),
      JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' }, spec }),
    );
    await eventually('the pod is admitted', 30_000, () => ok('apply', '-f', join(dir, 'pod.json')));
    await runs();
    await ok('backup', '-o', backup, '--clear-text');
    await stop('SIGTERM');
    for (const lost of [dataDir, path]) await erase(lost);

    await ok('restore', backup);
    await start();
    await eventually('the pod says what it waits for', 60_000, async () =>
      /waits for its files from the backup/.test(await ok('get', 'events', '-o', 'json')),
    );
    await eventually('the pod is shown as waiting', 30_000, async () => (await state())?.waiting !== undefined);
    assert.equal(existsSync(path), false);
    await ok('volume', 'load', backup);
    assert.equal(await readFile(join(path, 'photo'), 'utf8'), 'a photo');
    await runs();
  });
});
