/**
 * PostgreSQL, MariaDB, Redis and SQLite commit through a journal until the writer, or both machines, lose power. Then the
 * copy and the writer must each have every acknowledged commit. `SKEIN_POWER_CUTS` sets the number of cuts.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { chmod, mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../src/base/random.js';
import { newestOf } from '../../src/volumes/replicated/snapshot-number.js';
import { MIB, Pair, run, VOLUME } from '../contract/volumes/journal-pair.js';
import { LocalPostgres } from '../database/local-postgres.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';

const CUTS = Number(process.env['SKEIN_POWER_CUTS'] ?? 300);
const BUNDLE = join(ROOT, 'dist/release/bundle');
const RECEIVER = join(BUNDLE, 'volumes/journal/receiver/main.js');
const WITHOUT_FLUSH = `import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
fs.fdatasync = (_, done) => done(null);
syncBuiltinESMExports();
await import(${JSON.stringify(RECEIVER)});`;

type Counts = Record<string, number>;

/** The four databases on one directory. Each has rows that are numbered from 1 on. */
class Databases {
  private readonly servers: ChildProcess[] = [];
  private readonly postgres: LocalPostgres;
  private postmaster = 0;

  constructor(
    private readonly directory: string,
    private readonly sockets: string,
  ) {
    this.postgres = new LocalPostgres(sockets);
  }

  /** For each: its client, a statement that commits a row and prints its number, and one that counts the rows. */
  private get clients(): Record<string, [[string, string[]], (row: number) => string, string]> {
    const { directory, postgres, sockets } = this;
    const sql = (table: string) =>
      [
        (row: number) => `insert into ${table} values (${row}); select ${row};`,
        `select count(*) from ${table};`,
      ] as const;
    const sqlite = (file: string): [string, string[]] => [
      'sqlite3',
      ['-bail', '-cmd', 'pragma synchronous=extra', join(directory, file)],
    ];
    return {
      PostgreSQL: [postgres.command('psql', ...postgres.flags, '-qAt', '-v', 'ON_ERROR_STOP=1'), ...sql('t')],
      MariaDB: [['mariadb', ['--no-defaults', '-S', join(sockets, 'maria'), '-nN', '--skip-reconnect']], ...sql('t.t')],
      Redis: [['redis-cli', ['-s', join(sockets, 'redis')]], (row) => `rpush t ${row}`, 'llen t'],
      'SQLite with WAL': [sqlite('wal'), ...sql('t')],
      'SQLite with a rollback journal': [sqlite('undo'), ...sql('t')],
    };
  }

  async create(): Promise<void> {
    await this.postgres.create(join(this.directory, 'pg'), '--wal-segsize=1');
    await mkdir(join(this.directory, 'maria/t'), { recursive: true });
    await this.start();
    for (const [name, [client]] of Object.entries(this.clients)) {
      const mode = name.endsWith('WAL') ? 'pragma journal_mode=wal;' : '';
      if (name !== 'Redis')
        await must(...client, {
          input: `${mode} create table ${name === 'MariaDB' ? 't.t' : 't'} (i int primary key);`,
        });
    }
    await this.kill();
  }

  async start(): Promise<void> {
    const { directory, sockets } = this;
    const maria = ['--no-defaults', '--user=root', `--datadir=${directory}/maria`, `--socket=${sockets}/maria`];
    const small = [
      '--skip-networking',
      '--skip-grant-tables',
      '--innodb-log-file-size=8M',
      '--innodb-buffer-pool-size=16M',
    ];
    const redis = ['--dir', directory, '--port', '0', '--unixsocket', `${sockets}/redis`, '--save', ''];
    this.servers.push(
      spawn('mariadbd', [...maria, ...small], { stdio: 'ignore' }),
      spawn('redis-server', [...redis, '--appendonly', 'yes', '--appendfsync', 'always'], { stdio: 'ignore' }),
    );
    await this.postgres.start(join(directory, 'pg'));
    this.postmaster = Number.parseInt(readFileSync(join(sockets, '.s.PGSQL.5432.lock'), 'utf8'), 10);
    await eventually(
      'MariaDB answers',
      120_000,
      () => must(...this.clients['MariaDB']![0], { input: '' }).then(() => true),
      { pollMs: 50 },
    );
    await eventually(
      'Redis answers',
      120_000,
      async () => (await must(...this.clients['Redis']![0], { input: 'ping' })).includes('PONG'),
      { pollMs: 50 },
    );
  }

  async counts(): Promise<Counts> {
    for (const file of ['wal', 'undo'])
      assert.equal(run('sqlite3', join(this.directory, file), 'pragma integrity_check'), 'ok');
    const ask = async ([name, [client, , input]]: [string, Databases['clients'][string]]) =>
      [name, Number(await must(...client, { input }))] as const;
    return Object.fromEntries(await Promise.all(Object.entries(this.clients).map(ask)));
  }

  /** Commits rows until the first failure, and keeps `acknowledged` up to date. */
  async commit(acknowledged: Counts): Promise<void> {
    const commitOne = async ([name, [client, statement]]: [string, Databases['clients'][string]]) => {
      const child = spawn(...client, { stdio: ['pipe', 'pipe', 'ignore'] });
      this.servers.push(child);
      const next = () => child.stdin.write(`${statement(acknowledged[name]! + 1)}\n`);
      child.stdin.on('error', () => undefined);
      next();
      for await (const line of createInterface({ input: child.stdout })) {
        if (Number(line) !== acknowledged[name]! + 1) break;
        acknowledged[name] = Number(line);
        next();
      }
    };
    await Promise.all(Object.entries(this.clients).map(commitOne));
  }

  async kill(): Promise<void> {
    const below = (pid: number) =>
      (run('sh', '-c', `cat /proc/${pid}/task/*/children || true`).match(/\d+/g) ?? []).map(Number);
    const pids = this.postmaster ? [this.postmaster, ...below(this.postmaster)] : [];
    this.postmaster = 0;
    if (pids.length > 0) run('sh', '-c', `kill -9 ${pids.join(' ')} || true`);
    const running = this.servers.splice(0).filter((one) => one.exitCode === null && one.signalCode === null);
    await Promise.all(running.map((one) => (one.kill('SIGKILL'), once(one, 'exit'))));
    await eventually(
      'PostgreSQL has gone',
      30_000,
      () =>
        run('sh', '-c', `ls -d ${pids.map((pid) => `/proc/${pid}/cwd/.`).join(' ')} /dev/null || true`) === '/dev/null',
      { pollMs: 20 },
    );
  }
}

describe('four databases on a volume with a journal', function () {
  this.timeout(600_000 + CUTS * 120_000);
  let pair: Pair;
  let running: Databases | undefined;
  const sockets = () => join(pair.directory, 'sockets');
  const lacking = (acknowledged: Counts, found: Counts) =>
    Object.entries(acknowledged).reduce((sum, [name, rows]) => sum + Math.max(0, rows - found[name]!), 0);

  /** Resolves with the commits that were acknowledged, and those that the copy lacked. */
  async function suffer(cuts: number, receiver: string): Promise<{ commits: number; missing: number }> {
    const { writer, copy } = pair;
    const random = seededRandom(cuts);
    const total = { commits: 0, missing: 0 };
    let acknowledged: Counts = {};
    for (let cut = 1; cut <= cuts; cut++) {
      await writer.serve();
      if ((await copy.pids()).length === 0) await copy.startReceiver(receiver);
      await pair.attach(cut % 4 === 0 ? 'safe' : 'fast');
      await copy.logs.sweep(VOLUME, pair.log);
      await (running = new Databases(writer.mount, sockets())).start();
      const before = await running.counts();
      assert.equal(
        lacking(acknowledged, before),
        0,
        `before cut ${cut}, the writer lacks ${JSON.stringify({ acknowledged, before })}`,
      );
      acknowledged = { ...before };
      const committing = running.commit(acknowledged);
      await eventually(
        'all commit',
        120_000,
        () => Object.entries(before).every(([name, rows]) => acknowledged[name]! > rows),
        { pollMs: 20 },
      );
      if (random.int(3) === 0) {
        const from = newestOf(await copy.disk.list(VOLUME))!;
        const to = await pair.round();
        const { value } = await eventually('the audit ends', 60_000, async () => [
          await copy.logs.audit(VOLUME, pair.log, from, to),
        ]);
        assert.deepEqual(value, [undefined], `the replay before cut ${cut}`);
        await pair.trim();
      }
      // This snapshot never arrives.
      if (random.int(4) === 0) await pair.snapshot();
      await sleep(random.int(500));
      await pair.cutPower(cut % 3 === 0 ? [writer] : [writer, copy], () => running!.kill());
      await committing;
      await (running = new Databases(await pair.takeOver(), sockets())).start();
      total.commits += lacking(acknowledged, before);
      total.missing += lacking(acknowledged, await running.counts());
      await running.kill();
      await copy.pool.remove(VOLUME);
      await writer.recover();
      await writer.daemons.unmount(VOLUME);
      for (const entry of await writer.trash.list()) await writer.trash.purge(entry.id);
      if (cut % 10 !== 0) continue;
      note(`after ${cut} power cuts, ${total.missing} of ${total.commits} commits are missing`);
      // btrfs begins to free deleted subvolumes 30 s after the mount, and these machines lose power sooner.
      for (const { pool } of [writer, copy])
        for (const what of ['filesystem', 'subvolume'])
          await must('btrfs', [what, 'sync', pool.mount], { timeoutMs: 120_000 });
    }
    return total;
  }

  beforeEach(async () => {
    await must(join(ROOT, 'scripts/release'), ['--unpacked'], { timeoutMs: 600_000 });
    pair = await Pair.open({ diskBytes: 4_000 * MIB, poolBytes: 2_000 * MIB, volumeBytes: 800 * MIB });
    pair.writer.bundle = BUNDLE;
    await chmod(pair.directory, 0o755);
    run('install', '-d', '-m', '777', sockets());
    await (running = new Databases(pair.writer.subvolume, sockets())).create();
  });
  afterEach(async () => {
    await running?.kill();
    await rm(sockets(), { recursive: true });
    await pair.close();
  });

  it(`lose no commit in ${CUTS} power cuts, and every replay equals its snapshot`, async () => {
    const { commits, missing } = await suffer(CUTS, RECEIVER);
    note(`${missing} of ${commits} commits are missing`);
    assert.ok(commits >= 5 * CUTS);
    assert.equal(missing, 0);
  });

  it('lose commits if the receiver does not flush', async () => {
    const receiver = join(pair.directory, 'receiver.mjs');
    await writeFile(receiver, WITHOUT_FLUSH);
    // Without its first cut on the disk, a log is not even taken for whole.
    const { missing } = await suffer(2, receiver).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ERR_LOG_DAMAGED') throw error;
      return { missing: Infinity };
    });
    note(`missing commits: ${missing}`);
    assert.ok(missing > 0);
  });
});
