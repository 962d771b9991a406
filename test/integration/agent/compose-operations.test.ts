/**
 * `ps`, `exec`, `run`, `restart` and `rollback` against a real agent with the fake runtime.
 * test/release/compose-operations.test.ts runs them with real containers.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { systemClock } from '../../../src/base/clock.js';
import { HttpConnection } from '../../../src/client/http-connection.js';
import { startAgents } from '../../conformance/clusters/agents.js';
import type { Cluster } from '../../conformance/clusters/cluster.js';
import type { Json } from '../../conformance/framework/http.js';
import { waiter } from '../../support/eventually.js';
import { skein, type TerminalOptions } from '../../unit/cli/terminal.js';

const until = waiter(30_000);
const service = {
  image: 'app',
  command: ['sh', '-c', 'echo mode $$MODE; sleep 99999999'],
  restart: 'always',
  deploy: { update_config: { monitor: '0s' } },
};

describe('the operation of a Compose project', function () {
  this.timeout(120_000);
  let cluster: Cluster;
  let dir: string;
  const home = process.cwd();
  before(async () => {
    cluster = await startAgents(1);
    dir = mkdtempSync(join(tmpdir(), 'skein-operations-'));
  });
  beforeEach(() => process.chdir(dir));
  afterEach(() => process.chdir(home));
  after(async () => {
    await cluster?.stop();
    rmSync(dir, { recursive: true });
  });

  const cli = (line: string | string[], options: TerminalOptions = {}) =>
    skein(typeof line === 'string' ? line.split(' ') : line, {
      env: { KUBECONFIG: cluster.kubeconfigs[0] ?? '' },
      ...options,
    });
  async function must(line: string): Promise<string> {
    const { code, out, err } = await cli(line);
    assert.equal(code, 0, err + out);
    return out;
  }
  const write = (services: object, more: object = {}) =>
    writeFileSync(join(dir, 'compose.yaml'), JSON.stringify({ name: 'shop', services, ...more }));
  const list = async (kind: string): Promise<Json[]> =>
    (await cluster.api.get(`/api/v1/namespaces/shop/${kind}`)).items;
  const names = async (kind: string) => (await list(kind)).map(({ metadata }) => String(metadata.name));
  const web = (mode: string) => ({ ...service, environment: { MODE: mode } });
  const lastMode = async () => (await must('logs -n shop deploy/my-web')).trim();

  it('lists services, and restarts only the one that is named', async () => {
    write({ my_web: web('first'), worker: service });
    await must('up');
    assert.match(await must('ps my_web'), /^NAME .*\nmy-web-\S+ +my_web +app +Up \ds +peer-1 +-\n$/);
    assert.match((await cli('rollback')).err, /no earlier version of the project shop/);
    const [before, other] = [await must('ps -q my_web'), await must('ps -q worker')];
    await must('restart my_web');
    assert.notEqual(await must('ps -q --status running my_web'), before);
    assert.equal(await must('ps -q worker'), other);
    assert.match((await cli('restart nobody')).err, /nobody is not deployed; these are: my-web, worker/);
  });

  it("runs the dashboard's commands with the rights of their caller", async () => {
    const post = (path: string, body: object) => cluster.api.call('POST', path, { body });
    const [accounts, rbac] = ['/api/v1/namespaces/shop/serviceaccounts', '/apis/rbac.authorization.k8s.io/v1'];
    const grant = (name: string) =>
      post(`${rbac}/namespaces/shop/rolebindings`, {
        metadata: { name },
        subjects: [{ kind: 'ServiceAccount', name: 'user', namespace: 'shop' }],
        roleRef: { kind: 'ClusterRole', name },
      });
    await post(accounts, { metadata: { name: 'user' } });
    const { token } = (await post(`${accounts}/user/token`, { spec: {} })).status;
    const [{ cluster: peer }] = parse(readFileSync(cluster.kubeconfigs[0] ?? '', 'utf8')).clusters;
    const ca = Buffer.from(peer['certificate-authority-data'], 'base64').toString();
    const connection = new HttpConnection({ clock: systemClock }, { server: peer.server, ca, token });
    const ask = async (command: string, more = {}) =>
      String(
        (await connection.request({ method: 'POST', path: `/skein/v1/projects/shop/shop/${command}`, ...more })).body,
      );
    try {
      await assert.rejects(ask('stop'), { code: 403 });
      const rules = [{ apiGroups: ['apps'], resources: ['deployments'], verbs: ['patch'] }];
      await post(`${rbac}/clusterroles`, { metadata: { name: 'patch' }, rules });
      await grant('patch');
      assert.match(await until(() => ask('stop')), /is forbidden.*shop:user[^]*"ok":false/);
      await assert.rejects(ask('history'), { code: 403 });
      await grant('view');
      assert.match(await until(() => ask('history')), /"name":"worker","images":\["app.*"isDeployed":true/);
      await grant('edit');
      await until(async () => /"ok":true/.test(await ask('stop', { query: { dryRun: true } })));
      assert.notEqual(await must('ps -q --status running worker'), '');
      assert.match(await ask('stop'), /worker: stopped[^]*"ok":true/);
      assert.equal(await must('ps -q --status running'), '');
      assert.match(await ask('start'), /worker: 1\/1 ready[^]*"ok":true/);
    } finally {
      connection.close();
    }
  });

  it('gives a service its whole command, and keeps meaning a pod of the same name', async () => {
    assert.deepEqual(await cli('exec worker psql -c x -n y'), {
      code: 127,
      out: '',
      err: 'exec: "psql": executable file not found in $PATH\n',
    });
    const containers = [{ name: 'main', image: 'app', command: ['sh', '-c', 'echo pod; sleep 99999999'] }];
    const body = { metadata: { name: 'worker' }, spec: { containers } };
    await cluster.api.call('POST', '/api/v1/namespaces/default/pods', { body });
    await until(async () => (await cli('logs worker')).out === 'pod\n');
    for (const line of ['exec worker -c main -- psql', 'exec worker psql -c main', 'exec -- worker psql -c x'])
      assert.equal((await cli(line)).code, 127, line);
    assert.match((await cli('exec worker psql -U')).err, /unknown option '-U'/);
    assert.match((await cli('logs --project-name shop worker -p')).err, /-p and -c are for pods/);
  });

  it('passes on the output and exit code of a one-off command, and leaves nothing behind', async () => {
    const before = await names('secrets');
    const { code, out } = await cli(['run', '--rm', '-e', 'MORE=x', 'my_web', 'sh', '-c', 'echo $MODE $MORE; exit 3']);
    assert.deepEqual([code, out], [3, 'first x\n']);

    let interrupt: (exitCode: number) => void = () => undefined;
    const onInterrupt = (listener: typeof interrupt) => ((interrupt = listener), () => undefined);
    const running = cli('run my_web', { onInterrupt });
    await until(async () => (await must('ps -q --status running')).includes('-run-'));
    interrupt(130);
    assert.equal((await running).code, 130);
    assert.doesNotMatch((await names('pods')).join(), /-run-/);
    assert.deepEqual(await names('secrets'), before);
  });

  it('rolls back without the files, and back again', async () => {
    // Random text is not compressed, so this version takes several Secrets.
    const blob = randomBytes(900_000);
    writeFileSync(join(dir, 'blob'), blob);
    write({ my_web: { ...web('second'), volumes: ['./blob:/blob:ro'] } });
    await must('up');
    assert.match(await must('up'), /^No changes/m);
    process.chdir(tmpdir());
    const text = await must('rollback -p shop');
    assert.match(
      text,
      /~ variable MODE\n {4}- file \/blob\n[^]*create deployment\/worker\nData in volumes is not rolled back/,
    );
    await until(async () => (await lastMode()) === 'mode first');
    assert.match(await must('rollback -p shop'), /^delete deployment\/worker$/m);
    await until(async () => (await lastMode()) === 'mode second');
    const files = (await list('secrets'))
      .filter(({ metadata }) => metadata.name.includes('-files-'))
      .flatMap(({ data }) => Object.values(data ?? {}));
    assert.deepEqual(files, [blob.toString('base64')]);
    // The two versions with the file take two each.
    assert.equal((await names('secrets')).filter((name) => name.startsWith('shop.version.')).length, 6);
  });

  it('returns to the last successful up after one that failed', async () => {
    write({ my_web: { ...web('third'), deploy: { placement: { constraints: ['node.hostname == nowhere'] } } } });
    assert.match((await cli('up --no-rollback --timeout 2s')).err, /The project is left as it is/);
    assert.match(await must('rollback'), /^The project has changed since its last successful up/);
    await until(async () => (await lastMode()) === 'mode second');
    assert.match(await must('rollback --dry-run'), /^create deployment\/worker$/m);
  });

  it('does not roll back to a deleted volume, and down deletes the record', async () => {
    const off = { ...service, deploy: { replicas: 0 } };
    write({ db: { ...off, volumes: ['data:/data'] } }, { volumes: { data: {} } });
    await must('up');
    write({ db: off });
    await must('up');
    await must('delete pvc data -n shop');
    assert.match((await cli('rollback')).err, /needs the volume data, which has been deleted.*\nNothing was changed/);
    await must('down');
    assert.deepEqual(await names('secrets'), []);
  });

  it('shows the log of a new service at its first crash, while it still waits', async () => {
    write({ db: { ...service, command: ['sh', '-c', 'echo no password is set; exit 1'], deploy: {} } });
    let shown = '';
    const running = cli('up', { onOutput: (text) => (shown += text) });
    const log = /db: it exited with 1, and may still recover.*\n +\| no password is set\n/;
    await until(() => log.test(shown)).finally(() => must('cancel'));
    assert.match((await running).err, /the operation was cancelled by kubernetes-admin/);
  });
});
