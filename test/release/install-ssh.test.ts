/**
 * `skein install --ssh` from a laptop that is no member, as a user who is not root, to Debian machines with sshd and
 * systemd. It needs the output of `scripts/release --arch amd64`.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFile, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must, run } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { shellWords } from '../../src/platform/host/shell-words.js';
import { ARCHIVE, Machine, trial, useMachines, within } from './install/trial.js';

const NETWORK = `skein-trial-${trial.debian}-${trial.by}`;
const NOBODY = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
const COMPOSE = `name: shop
services:
  db:
    image: postgres:skein
    user: postgres
    command: sh /postgres.sh
    stop_signal: SIGINT
    environment: {PATH: '/usr/bin:/bin:/usr/lib/postgresql/15/bin'}
    healthcheck: {test: pg_isready -h 127.0.0.1}
    volumes: [./postgres.sh:/postgres.sh:ro, 'data:/var/lib/postgresql']
    deploy: {placement: {constraints: [node.hostname==trial2]}}
volumes: {data: {x-skein: {size: 300m, storage_class: skein-local}}}
`;
const ADD_ROW = [
  'exec',
  '-T',
  'db',
  'psql',
  '-h',
  '/tmp',
  '-qtAc',
  'insert into notes default values; select count(*) from notes',
];

describe('an installation from a laptop', function () {
  this.timeout(900_000);
  const machines = [new Machine(1), new Machine(2), new Machine(3)] as const;
  const [one, two, three] = machines;
  useMachines(machines);
  let home: string;

  /** The arguments of nsenter. */
  function commandOf(words: readonly string[]): string[] {
    const env = ['env', '-i', `HOME=${home}`, `PATH=${home}/bin:/usr/bin:/bin`];
    return [
      `--net=/run/netns/${NETWORK}`,
      `--wd=${home}`,
      ...NOBODY,
      ...env,
      `${home}/skein/bin/skein`,
      ...words,
      // The machines reach no package mirror.
      ...(words[0] === 'install' ? ['--no-packages'] : []),
    ];
  }
  const skein = (...words: string[]) => run('nsenter', commandOf(words), { timeoutMs: 600_000 });
  async function succeeds(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await skein(...words);
    console.log(`$ skein ${words.join(' ')}\n${stderr}${stdout}`);
    assert.equal(code, 0);
    return stdout + stderr;
  }
  const nodes = async (...flags: string[]) => (await succeeds('get', 'nodes', ...flags)).match(/trial\d(?= +Ready)/g);

  before(async () => {
    await must('ip', ['-n', NETWORK, 'address', 'replace', '10.213.0.254/24', 'dev', 'switch']);
    home = await mkdtemp(join(tmpdir(), 'skein-laptop-'));
    for (const folder of ['bin', 'skein']) await mkdir(join(home, folder));
    await must('tar', ['-xzf', ARCHIVE, '-C', join(home, 'skein'), '--strip-components=1']);
    await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(home, 'key')]);
    const hosts = ['one', 'two', 'three'].map((name, index) => `Host ${name}\n  HostName 10.213.0.${index + 1}\n`);
    const common = `Host *\n  IdentityFile ${home}/key\n  UserKnownHostsFile ${home}/known\n  StrictHostKeyChecking accept-new\n`;
    await writeFile(join(home, 'config'), hosts.join('') + common);
    // OpenSSH takes the home directory from the user database.
    await writeFile(join(home, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F ${home}/config "$@"\n`, { mode: 0o755 });
    await writeFile(join(home, 'compose.yaml'), COMPOSE);
    await copyFile(join(ROOT, 'test/release/applications/site/postgres.sh'), join(home, 'postgres.sh'));
    const key = (await readFile(join(home, 'key.pub'), 'utf8')).trim();
    await must('chown', ['-R', '65534:65534', home]);
    await two.must(`useradd -m pi && echo pi:raspberry | chpasswd && echo 'pi ALL=(ALL) ALL' >/etc/sudoers.d/pi`);
    for (const machine of machines) {
      const folder = machine === two ? '/home/pi/.ssh' : '/root/.ssh';
      await machine.must(`mkdir -p ${folder} && echo '${key}' >${folder}/authorized_keys`);
      await within(60, 'sshd listens', machine.succeeds('systemctl is-active ssh'));
    }
  });
  after(() => rm(home, { recursive: true, force: true }));

  it('founds a cluster, and joins a machine through sudo, with the program of the first', async () => {
    assert.match(await succeeds('install', '--ssh', 'root@one', '--cluster-name', 'home'), /peer of the cluster home/);
    assert.match((await skein('install', '--ssh', 'pi@two')).stderr, /asks for a password: run this in a terminal/);
    const line = shellWords(['nsenter', ...commandOf(['install', '--ssh', 'pi@two'])]);
    const terminal = spawn('script', ['-qec', line, '/dev/null'], { stdio: ['pipe', 'pipe', 'inherit'] });
    let shown = '';
    terminal.stdout.on('data', (part: Buffer) => {
      shown += part.toString();
      if (shown.endsWith('password for pi: ')) terminal.stdin.write('raspberry\n');
    });
    assert.deepEqual(await once(terminal, 'close'), [0, null], shown);
    assert.match(shown, /fetching skein from trial1\s+.*sending skein[^]*joined the cluster home/);
    assert.match(await succeeds('kubectl', 'get', '--raw', '/ui/peers'), /"cluster":"home"/);
    await within(120, 'both are ready', async () => (await nodes())?.length === 2);
    assert.match(await succeeds('token', 'list'), /No /);
    for (const machine of [one, two]) assert.doesNotMatch(await machine.must('ls /var/tmp'), /skein/);
    assert.doesNotMatch(await two.must('journalctl -t sudo --no-pager'), /--join [^"@]/);
  });

  it('can be repeated, and keeps the names in the certificate', async () => {
    await one.must('skein install --add-tls-name cluster.example.org');
    await succeeds('install', '--ssh', 'root@one', '--cluster-name', 'home', '--release', ARCHIVE);
    assert.match(await one.must('cat /etc/skein/config.yaml'), /10\.213\.0\.1[^]*cluster\.example\.org/);
  });

  it('deploys a project, beside a second cluster whose machine it does not take', async () => {
    const image = await two.put((await must(join(ROOT, 'test/database/image'), [], { timeoutMs: 500_000 })).trim());
    await two.must(`docker import ${image} postgres:skein`);
    assert.match(await succeeds('up'), /Project shop is up/);
    assert.match(await succeeds(...ADD_ROW), /^1$/m);
    await succeeds('install', '--ssh', 'root@three', '--cluster-name', 'staging', '--release', ARCHIVE);
    await within(120, 'it is ready', async () => (await nodes())?.join() === 'trial3');
    const { code, stderr } = await skein(
      'install',
      '--ssh',
      'root@three',
      '--cluster-name',
      'home',
      '--release',
      ARCHIVE,
    );
    assert.equal(code, 1);
    assert.match(stderr, /this machine is in another cluster/);
    await succeeds('context', 'use', 'home');
    assert.match(await succeeds('ps'), /db/);
    assert.equal(await three.must('skein get nodes -o name'), 'node/trial3');
  });

  it('goes on when the first machine has lost power', async () => {
    await one.powerOff();
    assert.match(await succeeds('get', 'nodes'), /trial2[^]*does not answer; using 10\.213\.0\.2/);
    assert.match(await succeeds(...ADD_ROW), /^2$/m);
  });
});
