/**
 * The chores of a Compose project with PostgreSQL on real hosts. The project's file and the commands are read from the
 * manual, or from what skein prints. Agents are started directly, in place of `skein install`.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { Api, type Json } from '../e2e/harness/api.js';
import { sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { IS_CHEAP } from '../e2e/harness/cheap.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = IS_CHEAP ? 720_000 : 240_000;
const until = waiter(PATIENCE_MS, { pollMs: 500, mostPollMs: 2_000 });
const SECTIONS = ['compose-database', 'compose-machines'].flatMap((page) =>
  readFileSync(join(ROOT, `docs/apps/${page}.md`), 'utf8').split('\n## '),
);
/** Makes Debian's PostgreSQL start as the official image does. */
const ENTRYPOINT = `PATH=$PATH:$(echo /usr/lib/postgresql/*/bin); data=/var/lib/postgresql/data
run="setpriv --reuid=postgres --regid=postgres --init-groups"; install -d -o postgres -m 700 $data /run/postgresql
[ -s $data/PG_VERSION ] || $run initdb -N -D $data --auth=trust; exec $run postgres -D $data`;

function blocksOf(heading: string, language: string): string[] {
  const section = SECTIONS.find((one) => one.startsWith(`${heading}\n`)) ?? assert.fail(`no section "${heading}"`);
  return section.split('```').flatMap((one) => (one.startsWith(`${language}\n`) ? one.slice(language.length) : []));
}

const printed = (output: string, start: string) =>
  output.split('`').find((one) => one.startsWith(start) && !one.includes('NAME')) ?? assert.fail(output);

describe('a year of chores', function () {
  this.timeout(3 * PATIENCE_MS);
  const cluster = useCluster(5, { agents: false });
  eachGoesOn();
  let folder: string;
  let server: BackupServer;
  let image: string;
  /** The host at which the user works. */
  let here = 1;
  let rows = 1000;
  const uploads = () => join(folder, 'srv/uploads');

  async function shell(script: string): Promise<string> {
    const prelude = `sudo() { "$@"; }; skein() { ${commandLine(MAIN).join(' ')} "$@"; }; cd ${folder}/shop; exec 2>&1`;
    const options = { env: { SKEIN_DATA_DIR: cluster.agent(here).dataDir }, timeoutMs: PATIENCE_MS };
    const { code, stdout } = await cluster.lab.exec(here, ['bash', '-ec', `${prelude}\n${script}`], options);
    console.log(`h${here}$ ${script.trim()}\n${stdout}`);
    assert.ok(code === 0 || script.includes('skein status'), stdout);
    return stdout;
  }
  const follow = (heading: string, { block = 0, from = 0, to = 0 } = {}) =>
    shell(
      (blocksOf(heading, 'sh')[block] ?? assert.fail(heading))
        .replace('OLD', `h${from}`)
        .replace('NEW', `h${to}`)
        .replace('sftp:backup@nas.example.com:/srv/cluster', server.place.url),
    );

  async function list(path: string): Promise<Json[]> {
    const api = await Api.open(cluster.agent(here).kubeconfig, cluster.agent(here).address);
    return api.list(path).finally(() => api.close());
  }
  const holds = (condition: string) => (one: Json) =>
    one.status.conditions?.some(({ type, status }: Json) => type === condition && status === 'True');
  const pods = () => list('/api/v1/namespaces/shop/pods');
  const problems = () => list('/skein/v1/problems');
  const hasCopy = () =>
    until('the database has a copy', async () =>
      (await list('/api/v1/namespaces/shop/persistentvolumeclaims')).every(holds('skein.dev/Copied')),
    );

  async function assertData(): Promise<void> {
    await until('both services are ready', async () => {
      const all = await pods();
      assert.equal(all.filter(holds('Ready')).length, 2, JSON.stringify(all.map(({ status }) => status)));
      return true;
    });
    assert.equal(Number(await follow('Count the rows')), rows);
    assert.equal(await shell('skein exec web cat /uploads/index.html'), 'hello\n');
  }
  async function addRows(): Promise<void> {
    await shell(`skein exec db psql -U postgres -c 'insert into orders select generate_series(1, 100)'`);
    rows += 100;
  }
  const assertNoProblem = () =>
    until('no problem is left', async () => {
      assert.deepEqual(
        (await problems()).map(({ title, cause }) => `${title}: ${cause}`),
        [],
      );
      return true;
    });

  const docker = (host: number, ...words: string[]) =>
    must('docker', ['--host', cluster.lab.dockerHost(host), ...words], { timeoutMs: PATIENCE_MS });
  async function install(host: number): Promise<void> {
    // Services run by digest, so every host needs the very image that the first had, as a registry would send it.
    await docker(host, 'load', '-i', image);
    await cluster.agent(host).start(...(host === here ? [] : ['--join', await cluster.agent(here).createToken()]));
    await until(`h${host} is ready`, async () =>
      (await list('/api/v1/nodes')).filter(holds('Ready')).some(({ metadata }) => metadata.name === `h${host}`),
    );
  }
  /** The lab's hosts share a file system, so the uploads are deleted with their machine. */
  async function switchOff(...hosts: number[]): Promise<void> {
    for (const host of hosts) await Promise.all([cluster.agent(host).kill(), cluster.lab.run('kill', host)]);
    await rm(join(folder, 'srv'), { recursive: true });
  }
  async function nameMachine(host: number): Promise<void> {
    const file = join(folder, 'shop/compose.yaml');
    const project = parse(await readFile(file, 'utf8'));
    Object.assign(project.services.web, parse(blocksOf('Move a path', 'yaml').join().replace('NEW', `h${host}`)));
    await writeFile(file, stringify(project));
  }
  async function movePath(removal: string, host: number): Promise<void> {
    await until('status explains it', async () => (await problems()).some(({ cause }) => /is tied to/.test(cause)));
    await nameMachine(host);
    await follow('Move a path');
    await shell(printed(removal, 'skein backup restore'));
  }
  const databaseHost = () =>
    until('the database has a machine', async () =>
      Number((await pods()).find(({ metadata }) => metadata.name === 'db-0').spec.nodeName.slice(1)),
    );

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-year-'));
    const whole = (await must(join(ROOT, 'test/database/image'), [], { timeoutMs: 2 * PATIENCE_MS })).trim();
    // Five hosts load the image, and half of it is a compiler that no query here needs.
    const root = join(folder, 'root.tar');
    const slim = `tar --delete --wildcards '*/libLLVM*' '*/libz3*' '*/bitcode' '*/CORE' ./usr/share/i18n <"$0" >"$1"`;
    await must('sh', ['-c', slim, whole, root], { timeoutMs: PATIENCE_MS });
    const change = `ENTRYPOINT ${JSON.stringify(['bash', '-ec', ENTRYPOINT])}`;
    await docker(1, 'import', '-c', change, '-c', 'ENV PATH=/usr/sbin:/usr/bin:/bin', root, 'postgres:17');
    image = join(folder, 'postgres.tar');
    await docker(1, 'save', '-o', image, 'postgres:17');
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await sftpServer(join(folder, 'server'), address);
    await mkdir(join(folder, 'shop'));
    const files = {
      'compose.yaml': blocksOf('Deploy it', 'yaml').join().replace('/srv/shop/uploads', uploads()),
      passphrase: server.credentials.passphrase,
      id_ed25519: server.credentials.sshKey,
      'host.pub': server.place.hostKey,
    };
    for (const [name, text = ''] of Object.entries(files)) await writeFile(join(folder, 'shop', name), text);
    await install(1);
  });
  after(async () => {
    await server.stop();
    await rm(folder, { recursive: true });
  });

  it('deploys the project, and backs it up', async () => {
    await follow('Deploy it');
    const output = await follow('Back it up');
    assert.match(output, /saved the objects, 1 path and 1 volume/);
    assert.doesNotMatch(output, /Warning/);
    await assertData();
  });

  it('rehearses a restore', async () => {
    await addRows();
    assert.match(await follow('Rehearse a restore'), /^1000$/m);
    await assertData();
  });

  it('replaces the data', async () => {
    await shell(`skein exec db psql -U postgres -c 'delete from orders'; skein exec web rm /uploads/index.html`);
    assert.match(await follow('Replace the data'), /shop\/data/);
    rows = 1000;
    await assertData();
  });

  it('replaces the running machine that has the database and the uploads', async () => {
    await Promise.all([install(2), install(3)]);
    here = 2;
    await addRows();
    await follow('Replace a running machine', { from: 1 });
    const removal = await follow('Replace a running machine', { block: 1, from: 1 });
    await switchOff(1);
    await movePath(removal, await databaseHost());
    await assertData();
  });

  it('replaces that machine in turn when it has died', async () => {
    const dead = await databaseHost();
    here = dead === 2 ? 3 : 2;
    await shell('skein backup run');
    await hasCopy();
    await switchOff(dead);
    await until('its death is known', async () =>
      (await problems()).some(({ rule, cause }) => rule === 'MajorityLost' && cause.includes(`lacks h${dead}`)),
    );
    const removal = await shell(printed(await follow('Replace a dead machine'), 'skein peer remove'));
    await movePath(removal, here);
    await install(4);
    await hasCopy();
    await assertData();
  });

  it('restores the whole cluster onto a machine of another name', async () => {
    await addRows();
    await shell('skein backup run');
    const from = here;
    await switchOff(...cluster.agents.filter(({ running }) => running).map(({ host }) => host));
    here = 5;
    await follow('Restore the whole cluster', { from, to: here });
    await install(here);
    await assertData();
    await until('the restore has ended', async () =>
      (await problems()).every(({ rule }) => rule !== 'RestoreUnfinished'),
    );
    await nameMachine(here);
    assert.match(await follow('Restore the whole cluster', { block: 1 }), /1 path and 1 volume/);
    await shell('skein up');
    await assertData();
    await assertNoProblem();
  });
});
