/** Projects that run under the real Docker Compose move onto three hosts with `skein up --import`. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const DOCKER_COMPOSE = process.env['DOCKER_COMPOSE'] ?? 'docker-compose';
const ROWS = "select count(*), md5(string_agg(md5(notes::text), '' order by id)) from notes";
const BULK_MIB = Number(process.env['SKEIN_IMPORT_MIB'] ?? 400);

const POSTGRES = {
  'compose.yaml': `name: notes
services:
  db:
    build: db
    restart: always
    volumes: ['data:/var/lib/postgresql']
    ports: ['5432:5432']
    stop_signal: SIGINT
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s}
  web:
    image: busybox:skein
    command: httpd -f -p 80 -h /www
    volumes: ['./uploads:/www', '/cache']
    ports: ['8080:80']
    stop_grace_period: 1s
volumes: {data: {x-skein: {max_loss: 60s}}}
`,
  // As with the official image, the rows are in an anonymous volume inside the named one.
  'db/Dockerfile': `FROM postgres:skein
COPY start.sh /
RUN install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
VOLUME /var/lib/postgresql/data
USER postgres
CMD ["sh", "/start.sh"]
`,
  'db/start.sh': `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || { initdb --auth=trust --data-checksums; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
  'uploads/index.html': 'welcome\n',
};

const BULK = `name: bulk
services:
  app:
    image: busybox:skein
    command: sleep 9999
    restart: unless-stopped
    stop_grace_period: 1s
    volumes: ['first:/first', 'second:/second', 'unused:/unused']
volumes: {first: {}, second: {}, unused: {}}
`;

describe('the import of projects from Docker Compose onto three hosts', function () {
  this.timeout(600_000);
  const cluster = useCluster(3);
  const [notes, bulk] = [useProject(cluster), useProject(cluster)];
  const env = () => ({ DOCKER_HOST: cluster.lab.dockerHost(1) });
  const docker = (...args: string[]) => must('docker', args, { env: env(), timeoutMs: 120_000 });
  const compose = ({ directory }: typeof notes, ...args: string[]) =>
    must(DOCKER_COMPOSE, ['--project-directory', directory, ...args], { env: env(), timeoutMs: 300_000 });
  const composeByName = (name: string, ...args: string[]) =>
    must(DOCKER_COMPOSE, ['-p', name, ...args], { env: env(), timeoutMs: 60_000 });
  const psql = (sql: string) => ['psql', '-h', '127.0.0.1', '-U', 'postgres', '-qtAc', sql];
  const volumes = async () => (await docker('volume', 'ls', '--quiet')).trim().split('\n');
  const mountPoint = async (volume: string) =>
    (await docker('volume', 'inspect', '-f', '{{.Mountpoint}}', volume)).trim();

  /** Docker's containers and volumes, and the contents and change time of every file in those and in `directory`. */
  async function sourceState(directory: string): Promise<string> {
    const paths = [directory, ...(await Promise.all((await volumes()).map(mountPoint)))];
    const script = `find "$@" -printf '%p %y %U %G %m %s %T@ %C@\\n' -type f -exec sha256sum {} +`;
    const format = '{{.ID}} {{.State}} {{.Names}}';
    const containers = await docker('ps', '--all', '--filter', 'label=com.docker.compose.project', '--format', format);
    return containers + (await must('sh', ['-c', script, 'sh', ...paths], { timeoutMs: 120_000 }));
  }

  /** Runs `skein up --import`, and holds it still for `act` as soon as it has begun with the second volume. */
  async function disturbed(flags: readonly string[], act: (child: ChildProcess) => unknown): Promise<string> {
    const argv = commandLine(MAIN, 'up', '--import', '--project-directory', bulk.directory, ...flags);
    const { program, args, env: own } = cluster.lab.commandOn(1, argv);
    const child = spawn(program, args, { env: { ...process.env, ...own, ...env() } });
    const closed = once(child, 'close');
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text: Buffer) => (output += text.toString()));
    const hasBegun = () => /volume second: (copying|comparing)/.test(output);
    try {
      await eventually('the second volume has its turn', 120_000, hasBegun, { pollMs: 5, describe: () => output });
      child.kill('SIGSTOP');
      await act(child);
      child.kill('SIGCONT');
      assert.notEqual((await closed)[0], 0, output);
    } finally {
      child.kill('SIGKILL');
      console.log(output);
    }
    return output;
  }

  const skein = (...args: string[]) => {
    const command = cluster.lab.commandOn(1, commandLine(MAIN, ...args, '--kubeconfig', cluster.kubeconfig));
    return must(command.program, command.args, { env: { ...command.env, ...env() }, timeoutMs: 120_000 });
  };

  /** A kubeconfig whose user may only edit the namespace. */
  async function tenantOf(namespace: string): Promise<string> {
    const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', namespace, ...args]);
    await cluster.createNamespace(namespace, 1);
    await kubectl('create', 'serviceaccount', 'tenant');
    await kubectl('create', 'rolebinding', 'tenant', '--clusterrole=edit', `--serviceaccount=${namespace}:tenant`);
    const config = JSON.parse(await kubectl('config', 'view', '--raw', '--minify', '-o', 'json'));
    config.users[0].user = { token: (await kubectl('create', 'token', 'tenant')).trim() };
    const path = `${bulk.directory}/tenant.kubeconfig`;
    await writeFile(path, JSON.stringify(config));
    return path;
  }

  it("survives interruptions of a tenant's import into another machine, after docker compose down", async () => {
    const placed = BULK.replace(
      '    restart',
      '    deploy: {placement: {constraints: [node.hostname == h2]}}\n    restart',
    );
    await bulk.write({ 'compose.yaml': placed });
    await compose(bulk, 'up', '--detach');
    const fill = `echo one >/first/row; ln /first/row /first/link; chown 70:71 /first/row
      for i in $(seq 2000); do echo $i >/first/small-$i; done; head -c ${BULK_MIB * 2 ** 20} /dev/urandom >/second/big`;
    await compose(bulk, 'exec', '-T', 'app', 'sh', '-ec', fill);
    await compose(bulk, 'down');
    await docker('volume', 'rm', 'bulk_unused');
    const tenant = ['--kubeconfig', await tenantOf('bulk')];
    const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', 'bulk', ...args]);

    assert.match(
      (await bulk.skein('up', '--import', ...tenant)).stderr,
      /bulk_unused does not exist[^]*--allow-missing-data/,
    );
    const flags = [...tenant, '--allow-missing-data'];
    await disturbed(flags, (child) => child.kill('SIGKILL'));
    const plain = await bulk.skein('up', ...tenant);
    console.log(plain.stderr);
    assert.match(plain.stderr, /the import into first, second has not finished/);
    assert.equal(await kubectl('get', 'deployments,statefulsets', '-o', 'name'), '');
    const spec = { volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'first' } }] };
    await kubectl('run', 'curious', '--image=busybox:skein', `--overrides=${JSON.stringify({ spec })}`);
    await eventually(
      'the kubelet refuses the claim',
      60_000,
      async () => /the import of its files has not finished/.test(await kubectl('get', 'events')) || undefined,
    );
    await kubectl('delete', 'pod', 'curious');

    const writer = ['--name=writer', '--network=none', '--volume=bulk_first:/first', 'busybox:skein', 'sleep', '9999'];
    const started = await disturbed(flags, () => docker('run', '--detach', ...writer));
    assert.match(started, /volume first: comparing the earlier copy[^]*\n {4}docker stop writer\n/);
    await docker('rm', '--force', 'writer');

    const row = join(await mountPoint('bulk_first'), 'row');
    const changed = await disturbed(flags, () => writeFile(row, 'two\n'));
    assert.match(changed, /the Docker volume bulk_first changed during the copy/);

    const before = await sourceState(bulk.directory);
    const { stdout, stderr } = await bulk.must('up', '--import', ...flags);
    console.log(stderr + stdout);
    assert.match(
      stdout,
      /volume first: starting over[^]*volume first: copying[^]*volume second: comparing the earlier copy/,
    );
    assert.match(stderr, /the Docker volume bulk_unused does not exist, so the volume unused starts empty/);
    assert.equal(await sourceState(bulk.directory), before);
    assert.deepEqual(await volumes(), ['bulk_first', 'bulk_second']);
    const inside = (script: string) => kubectl('exec', 'app-0', '--', 'sh', '-ec', script);
    assert.equal(
      await inside('cat /first/link; stat -c %u:%g:%h /first/row; ls -A /first | wc -l'),
      'two\n70:71:2\n2002\n',
    );
    assert(before.includes((await inside('sha256sum /second/big')).slice(0, 64)));

    await inside('echo three >/first/row');
    assert.match(
      (await bulk.skein('up', '--import', ...tenant)).stderr,
      /an import never overwrites one: first, second/,
    );
    assert.equal(await inside('cat /first/row'), 'three\n');
    await bulk.must('down');
    await skein('delete', 'pvc', 'first', 'second', '-n', 'bulk');
    await docker('volume', 'rm', ...(await volumes()));
  });

  it('refuses a size that is too small, takes a pushed image, and leaves a way back', async () => {
    const file = (image: string, size: string) => {
      const app = { image, command: 'sleep 9999', restart: 'always', stop_grace_period: '1s', volumes: ['rows:/rows'] };
      const definitions = { rows: { 'x-skein': { size, storage_class: 'skein-local' } } };
      return { 'compose.yaml': JSON.stringify({ name: 'back', services: { app }, volumes: definitions }) };
    };
    await bulk.write(file('busybox:skein', '8m'));
    await compose(bulk, 'up', '--detach');
    await compose(bulk, 'exec', '-T', 'app', 'sh', '-c', 'echo old >/rows/row');
    await composeByName('back', 'stop');
    const { stderr } = await bulk.skein('up', '--import');
    assert.match(
      stderr,
      /run skein image push busybox:skein -n back[^]*the volume rows has 8Mi, but .* need at least 33Mi/,
    );
    assert.equal(await cluster.kubectlMust(1, ['-n', 'back', 'get', 'pvc', '-o', 'name']), '');
    const [image = ''] = /skein\.internal\S+/.exec(await skein('image', 'push', 'busybox:skein', '-n', 'back')) ?? [];
    await bulk.write(file(image, '33m'));
    assert.match((await bulk.must('up', '--import')).stderr, /docker update --restart=no/);
    await docker('update', '--restart=no', (await composeByName('back', 'ps', '-aq')).trim());
    const script = 'cat /rows/row; echo new >/rows/row';
    assert.equal(await cluster.kubectlMust(1, ['-n', 'back', 'exec', 'app-0', '--', 'sh', '-c', script]), 'old\n');
    await bulk.must('down');
    await composeByName('back', 'start');
    assert.equal(await docker('exec', 'back-app-1', 'cat', '/rows/row'), 'old\n');
    await composeByName('back', 'down', '--volumes');
  });

  it('moves a running PostgreSQL project with every row, which then outlives its machine', async () => {
    const image = join(ROOT, 'test/database/image');
    await must(image, [], { timeoutMs: 500_000 });
    await must(image, ['load'], { env: env(), timeoutMs: 300_000 });
    await notes.write(POSTGRES);
    // The lab's Docker lacks the plugin with which Docker Compose builds.
    await docker('build', '--tag', 'notes-db', join(notes.directory, 'db'));
    await compose(notes, 'up', '--detach', '--wait');
    const inDocker = (sql: string) => compose(notes, 'exec', '-T', 'db', ...psql(sql));
    await inDocker(
      'create table notes as select id, repeat(md5(random()::text), 8) as text from generate_series(1, 300000) id',
    );
    await compose(notes, 'exec', '-T', 'web', 'sh', '-c', 'echo photo >/www/photo; echo warm >/cache/entry');

    assert.match(
      (await notes.must('up', '--import', '--dry-run=server')).stdout,
      /create persistentvolumeclaim\/uploads-/,
    );
    const refused = await notes.skein('up', '--import');
    console.log(refused.stdout + refused.stderr);
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /notes-db-1 \(holds port 5432\)[^]*\n {4}docker compose -p notes stop\n$/);
    await inDocker("insert into notes values (0, 'written after the refusal')");
    const rows = await inDocker(ROWS);
    assert.match(rows, /^300001\|\w{32}\n$/);

    await composeByName('notes', 'stop');
    const before = await sourceState(notes.directory);
    const { stdout, stderr, tookMs } = await notes.must('up', '--import');
    console.log(`${stderr}${stdout}the import and the start took ${Math.round(tookMs)} ms`);
    assert.match(stdout, /volume data: replicated\n[^]*Imported/);
    const kubectl = (host: number, ...args: string[]) => cluster.kubectlMust(host, ['-n', 'notes', ...args]);
    assert.equal(await kubectl(1, 'exec', 'db-0', '--', ...psql(ROWS)), rows);
    assert.equal(
      await kubectl(1, 'exec', 'web-0', '--', 'cat', '/www/index.html', '/www/photo', '/cache/entry'),
      'welcome\nphoto\nwarm\n',
    );
    assert.equal(await sourceState(notes.directory), before);
    assert.equal((await notes.must('up', '--dry-run=server')).stdout, 'No changes.\n');

    const lost = Number((await kubectl(1, 'get', 'pod', 'db-0', '-o', 'jsonpath={.spec.nodeName}')).slice(1));
    await cluster.agent(lost).kill();
    await cluster.lab.run('kill', lost);
    const survivor = (lost % 3) + 1;
    const failover = await eventually('the database answers on another machine', 240_000, async () => {
      const pods = await cluster.readyPods(survivor, 'notes', 'compose.skein.dev/service=db');
      return pods.some(({ spec }) => spec.nodeName !== `h${lost}`) || undefined;
    });
    assert.equal(await kubectl(survivor, 'exec', 'db-0', '--', ...psql(ROWS)), rows);
    console.log(`${rows.trim()} again ${Math.round(failover.tookMs)} ms after the loss of h${lost}`);
  });
});
