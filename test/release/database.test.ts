/**
 * PostgreSQL with checksums, its data and its WAL on two replicated claims that are 80 % full, under updates, power
 * cuts, rot and reboots. It runs for DATABASE_MINUTES (60), and until each of DATABASE_FAULTS (all) has happened once.
 * On cheap machines (SKEIN_E2E_CHEAP=1) the updates fit their link, and a pod first stores a large file beside it.
 */
import assert from 'node:assert/strict';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { TRASH_PATH } from '../../src/api/storage/trash.js';
import { upload } from '../chaos/cheap/upload.js';
import { Database } from '../chaos/database.js';
import { Machines } from '../chaos/patroni/machines.js';
import { postgres } from '../chaos/postgres.js';
import { CLAIM_MIB, CLAIMS, manifest, WAL_MIB } from '../database/two-claims.js';
import type { Json } from '../e2e/harness/api.js';
import { IS_CHEAP } from '../e2e/harness/cheap.js';
import { must, run } from '../e2e/harness/command.js';
import { waiter } from '../support/eventually.js';
import { rot } from '../support/rot.js';

const MINUTES = Number(process.env['DATABASE_MINUTES'] ?? 60);
/** The length of a benchmark, and of the updates between two faults. */
const SECONDS = Math.min(60, Math.max(5, Math.round(2 * MINUTES)));
/** Transactions per second between the benchmarks. */
const RATE = IS_CHEAP ? 5 : 30;
/** Dirties many pages for little CPU time, so that an hour overwrites the claims many times. */
const CHURN = `update pgbench_accounts set filler = filler
  where aid = any (array(select (random() * 1200000)::int from generate_series(1, ${IS_CHEAP ? 50 : 400})))`;
const LIMIT_MS = IS_CHEAP ? 1_200_000 : 240_000;
const HOSTS = [1, 2, 3];
const NAMESPACE = '/api/v1/namespaces/default';
const MARKER = 'a row that nobody updates';
const FILL = 'pgbench -iq -s 12 -F 90';
const SUMS = `select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
  (select sum(bbalance) from pgbench_branches), (select sum(delta) from pgbench_history)`;
/** Keeps the one table that only grows from filling the claim in a long run. */
const FOLD_HISTORY = `with gone as (delete from pgbench_history returning delta)
  insert into pgbench_history (delta) select sum(delta) from gone`;
const until = waiter(LIMIT_MS, { pollMs: 1_000 });

describe('PostgreSQL on two claims that are 80 % full', function () {
  this.timeout((MINUTES + (IS_CHEAP ? 180 : 30)) * 60_000);
  const machines = new Machines();
  const { cluster } = machines;
  const database = new Database(cluster, { ...postgres, manifest: () => Promise.resolve(manifest) });
  const volumes: string[] = [];
  /** What PostgreSQL and pgbench said about a lack of space. */
  const complaints = new Set<string>();
  const say = (text: string) =>
    console.log(`      ${Math.round(performance.now() / 1000)} s, load ${loadavg()[0]?.toFixed(1)}: ${text}`);
  const get = async (path: string): Promise<Json> => (await cluster.api(1)).get(path);
  const poolOf = (host: number) => join(cluster.agent(host).dataDir, 'volumes/btrfs');
  const writer = async () => Number((await get(`${NAMESPACE}/pods/db-0`)).spec.nodeName.slice(1));

  function listen(text: string): void {
    for (const line of text.split('\n')) if (/quota exceeded|No space left/.test(line)) complaints.add(line);
  }

  async function inPod(pod: string, script: string): Promise<string> {
    const env = 'export PGHOST=/tmp PGUSER=postgres PATH=$(echo /usr/lib/postgresql/*/bin):$PATH';
    const args = ['exec', pod, '--', 'bash', '-ec', `${env}; ${script}`];
    const { code, stdout, stderr } = await cluster.kubectl(1, args, { timeoutMs: LIMIT_MS });
    listen(stderr);
    assert.equal(code, 0, `${script}: ${stdout}${stderr}`);
    return stdout.trim();
  }
  const sql = (text: string) => inPod('db-0', `psql -qtAc "${text}"`);
  const usedMib = async (claim: string) => Number.parseInt(await inPod('db-0', `du -sm /${claim} || true`), 10);

  async function benchmark(when: string): Promise<void> {
    // The plain directory does not outlive the faults.
    await until('the other database answers', () => inPod('plain-0', 'pg_isready'));
    await inPod('plain-0', FILL);
    const tps = async (pod: string) => /^tps = (\d+)/m.exec(await inPod(pod, `pgbench -n -c 4 -T ${SECONDS}`))?.[1];
    say(`pgbench ${when}: ${await tps('db-0')} tps on the claims, ${await tps('plain-0')} in a plain directory`);
  }

  /** The hosts that the claims name for their copies, once all are current. */
  const copies = () =>
    until('both claims are copied', async () => {
      for (const claim of CLAIMS) {
        const { conditions } = (await get(`${NAMESPACE}/persistentvolumeclaims/${claim}-db-0`)).status;
        const copied = conditions.find(({ type }: Json) => type === 'skein.dev/Copied');
        assert.equal(copied.status, 'True', copied.message);
      }
      const { annotations } = (await get(`/api/v1/persistentvolumes/${volumes[0]}`)).metadata;
      const own = await writer();
      return HOSTS.filter((host) => host !== own && annotations['volumes.skein.dev/copies'].includes(`h${host}`));
    });

  /** Flips a bit in a table, and scrubs at once in place of the weekly schedule. */
  async function rotAt(host: number): Promise<void> {
    const table = `pg/${await sql("select pg_relation_filepath('cold')")}`;
    // With larger blocks, dd may be served from the page cache.
    const script = `for f in "$0"/{volumes,copies}/${volumes[0]}*/${table}; do
      [ ! -e "$f" ] || dd if="$f" of=/dev/null bs=4k iflag=direct || exit; done`;
    await rot(join(poolOf(host), '../pool.img'), MARKER);
    await until('a scrub meets the damage', async () => {
      return (await run('btrfs', ['scrub', 'start', '-B', poolOf(host)], { timeoutMs: LIMIT_MS })).code === 3;
    });
    await until('the damage is repaired', async () => {
      for (const holder of [await writer(), ...(await copies())]) await must('bash', ['-c', script, poolOf(holder)]);
      return true;
    });
  }

  const FAULTS: Record<string, { readonly mayLose: boolean; strike(host: number, copy: number): Promise<void> }> = {
    'power-cut': {
      mayLose: true,
      async strike(host) {
        await machines.powerOff([host]);
        await database.settled(LIMIT_MS);
        await machines.powerOn([host]);
      },
    },
    'rot-in-copy': { mayLose: false, strike: (_host, copy) => rotAt(copy) },
    reboot: {
      mayLose: false,
      async strike(host) {
        await cluster.agent(host).shutDown();
        await cluster.lab.run('reboot', host);
        await cluster.agent(host).start();
      },
    },
    'rot-in-writer': { mayLose: true, strike: rotAt },
    blackout: {
      mayLose: true,
      async strike() {
        await machines.powerOff(HOSTS);
        await machines.powerOn(HOSTS);
      },
    },
  };

  /** What btrfs counts for the newest snapshot of the volume. */
  async function countedMib(host: number, volume: string): Promise<number> {
    const { stdout } = await run('btrfs', ['qgroup', 'show', '--mbytes', poolOf(host)]);
    const row = stdout.split('\n').findLast((line) => line.includes(`${volume}@`));
    return Number.parseInt(row?.split(/ +/)[1] ?? '0', 10);
  }

  async function check(): Promise<void> {
    await until('the pod answers', () => sql('select 1'));
    await inPod('db-0', 'pg_amcheck --install-missing --heapallindexed');
    const sums = (await sql(SUMS)).split('|');
    assert.equal(new Set(sums).size, 1, `the balances differ: ${sums.join(', ')}`);
    assert.equal(await sql('select * from cold'), MARKER);
    await sql(FOLD_HISTORY);
    say(`consistent after ${await sql("select pg_size_pretty(pg_current_wal_lsn() - '0/0')")} of WAL`);
    listen(await cluster.kubectlMust(1, ['logs', 'db-0']));
    assert.deepEqual([...complaints, ...database.broken], []);
    for (const [index, claim] of CLAIMS.entries()) {
      const counted = await Promise.all(HOSTS.map((host) => countedMib(host, volumes[index] ?? '')));
      say(`${claim}: ${await usedMib(claim)} of ${CLAIM_MIB} MiB are used, and the hosts count ${counted.join(', ')}`);
    }
  }

  /** What skein sets aside waits for an administrator, and years of faults happen here within an hour. */
  async function emptyTrash(): Promise<true> {
    for (const host of HOSTS) {
      const path = `/api/v1/nodes/h${host}/proxy${TRASH_PATH}`;
      for (const { id, reason, claim } of (await get(path)).items.filter(({ trashedAt }: Json) => trashedAt)) {
        say(`the trash of h${host} has ${claim?.name}: ${reason}`);
        await (await cluster.api(1)).call('DELETE', `${path}/${id}`);
      }
    }
    return true;
  }

  async function suffer(name: string): Promise<void> {
    const fault = FAULTS[name] ?? assert.fail(`there is no fault ${name}`);
    await sleep(SECONDS * 1000);
    await until('updates go on', async () => Number(await sql('select count(*) from pgbench_history')) > 100);
    listen(await cluster.kubectlMust(1, ['logs', 'db-0']));
    await until('the trash is empty', emptyTrash);
    const [copy = 0] = await copies();
    const [host, behindMs, sinceMs] = [await writer(), await database.behindMs(), performance.now()];
    assert.ok(Number.isFinite(behindMs), 'the claim says how far behind its copy is');
    say(`${name}: h${host} writes, and h${copy} has the copy`);
    await fault.strike(host, copy);
    cluster.closeConnections();
    await cluster.allReady(LIMIT_MS);
    await database.settled(LIMIT_MS);
    await database.judge(sinceMs, fault.mayLose, behindMs);
    await check();
  }

  async function uploadBeside(): Promise<void> {
    const started = 'select pg_postmaster_start_time()';
    const before = await sql(started);
    assert.ok(await upload(cluster, 1, `h${await writer()}`, LIMIT_MS), 'the uploaded file is whole');
    assert.equal(await sql(started), before, 'the database has run throughout the upload');
    await database.judge(0, false, 0);
    say('a pod has stored its file beside the database');
  }

  /** Each run of pgbench goes through the next host. */
  async function update(signal: AbortSignal): Promise<void> {
    const { nodePort } = (await get(`${NAMESPACE}/services/db`)).spec.ports[0];
    for (let turn = 0; !signal.aborted; turn++) {
      const place = ['-h', cluster.agent((turn % HOSTS.length) + 1).address, '-p', String(nodePort), '-U', 'postgres'];
      const options = { env: { PGCONNECT_TIMEOUT: '2', PGDATABASE: 'postgres' }, timeoutMs: 15_000 };
      const { code, stderr } = await run('pgbench', [...place, '-n', '-c2', '-T5', `-R${RATE}`], options);
      listen(stderr);
      if (code === 0) listen((await run('psql', [...place, '-c', CHURN], options)).stderr);
      else await sleep(500);
    }
  }

  before(async () => {
    assert.equal(Database.reason(postgres), undefined);
    await machines.open(HOSTS.length, LIMIT_MS);
    await database.open(LIMIT_MS);
    await sql(`create table cold as select '${MARKER}'::text; checkpoint`);
    await inPod('db-0', FILL);
    for (const claim of CLAIMS) {
      volumes.push((await get(`${NAMESPACE}/persistentvolumeclaims/${claim}-db-0`)).spec.volumeName);
      const missing = 0.8 * CLAIM_MIB - Math.max(await usedMib(claim), claim === 'wal' ? WAL_MIB : 0);
      await inPod('db-0', `head -c ${Math.max(0, missing)}M /dev/zero >/${claim}/ballast`);
    }
    await copies();
  });
  afterEach(async function () {
    if (this.currentTest?.state === 'failed') console.log(await cluster.describe());
  });
  after(() => cluster.close());

  it('never runs out of space, stays consistent, and loses no more than its claim said', async () => {
    const names = process.env['DATABASE_FAULTS']?.split(',') ?? Object.keys(FAULTS);
    await benchmark('at the start');
    const endMs = performance.now() + MINUTES * 60_000;
    const ending = new AbortController();
    const clients = Promise.all([database.run(ending.signal), update(ending.signal)]);
    try {
      if (IS_CHEAP) await uploadBeside();
      for (let turn = 0; turn < names.length || performance.now() < endMs; turn++)
        await suffer(names[turn % names.length] ?? '');
    } finally {
      ending.abort();
      await clients;
    }
    await benchmark('at the end');
    await check();
  });
});
