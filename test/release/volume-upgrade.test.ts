/**
 * PostgreSQL on one replicated volume and on two, through a rolling upgrade from the previous release, a rollback and the step to level 2. Run by
 * `scripts/release-check upgrade`, which names that release's main module in SKEIN_PREVIOUS_PROGRAM.
 */
import assert from 'node:assert/strict';
import { isPreviousLayout, linksOf } from '../../src/api/previous-release.js';
import { isPointer } from '../../src/api/storage/volume-groups.js';
import { isQuiet } from '../../src/volumes/replicated/lease-plan.js';
import { postgres } from '../chaos/postgres.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { MAIN } from '../e2e/harness/program.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'] ?? assert.fail('run this with scripts/release-check upgrade');
const NAMESPACE = '/api/v1/namespaces/default';
const HOSTS = [1, 2, 3];
const until = waiter(120_000, { pollMs: 200 });

/** Moves the write-ahead log to a claim of its own. */
const withLogClaim = (manifest: string) =>
  manifest
    .replace('$run initdb', () => 'rm -rf /wal/pg && install -d -o postgres /wal/pg && $run initdb -X /wal/pg')
    .replace('mountPath: /data }', '$&, { name: wal, mountPath: /wal }') +
  manifest.slice(manifest.indexOf('    - metadata: { name: data,')).replace('name: data', 'name: wal');

for (const claims of [1, 2]) {
  describe(`a database with ${claims === 1 ? 'one claim' : 'two claims'} in a cluster of two releases`, function () {
    this.timeout(900_000);
    upgradeAndRollBack(claims);
  });
}

function upgradeAndRollBack(claims: number): void {
  const cluster = useCluster(3, { agents: false, env: { SKEIN_VOLUME_GIGABYTES: '4' } });
  const acknowledged: number[] = [];
  /** Clients go through a host whose agent runs. */
  let safe = 1;
  let [port, lastRow] = [0, 0];
  /** How many rows were acknowledged until just after the rewind. */
  let rewoundRows = 0;

  const get = async (path: string): Promise<Json> => (await cluster.api(safe)).get(path);
  const place = () => ({ address: cluster.agent(safe).address, port });
  const pod = () => get(`${NAMESPACE}/pods/db-0`);
  const writer = async () => Number((await pod()).spec.nodeName.slice(1));
  const leases = async (): Promise<Json[]> =>
    (await get('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases')).items.filter(({ metadata }: Json) =>
      metadata.name.startsWith('volume-'),
    );
  // The first by name is the record of a group.
  const lease = async () => (await leases())[0];
  const copied = () =>
    until('the copy follows', async () => {
      const { conditions } = (await get(`${NAMESPACE}/persistentvolumeclaims/data-db-0`)).status;
      const { reason, message } = conditions.find(({ type }: Json) => type === 'skein.dev/Copied');
      return reason === 'CopyFollows' && message.startsWith(`written on node h${await writer()}`);
    });

  function skeinOn(host: number, ...words: string[]) {
    const { program, args, env } = cluster.agent(host).skein(...words, '--kubeconfig', cluster.agent(host).kubeconfig);
    return must(program, args, { env, timeoutMs: 300_000 });
  }

  async function commit(): Promise<boolean> {
    const row = ++lastRow;
    return (await postgres.commit(place(), row).catch(() => false)) && acknowledged.push(row) > 0;
  }

  /** Starts these hosts' agents anew, one after the other, while a client commits. The container must stay. */
  async function change(hosts: readonly number[], main: string, then?: () => Promise<unknown>): Promise<void> {
    const containerOf = async () => (await pod()).status.containerStatuses[0].containerID;
    const before = await containerOf();
    const ending = new AbortController();
    const client = (async () => {
      while (!ending.signal.aborted) await commit();
    })();
    try {
      for (const host of hosts) {
        safe = (host % HOSTS.length) + 1;
        await cluster.agent(host).stop();
        cluster.agent(host).main = main;
        await cluster.agent(host).start();
        await cluster.ready(host);
        // A guard of the other release that still counted would freeze the database within this time.
        const untilMs = performance.now() + 12_000;
        await until('rows are committed', async () => performance.now() > untilMs && (await commit()));
      }
      await then?.();
    } finally {
      ending.abort();
      await client;
    }
    const there = new Set(await postgres.rows(place()));
    assert.deepEqual([await containerOf(), acknowledged.filter((row) => !there.has(row))], [before, []]);
  }

  before('the database runs on the previous release', async () => {
    await postgres.prepare?.(cluster);
    for (const host of HOSTS) cluster.agent(host).main = PREVIOUS;
    await cluster.agent(1).start();
    await cluster.ready(1);
    const token = await cluster.agent(1).createToken();
    for (const host of [2, 3]) await cluster.agent(host).start('--join', token);
    await cluster.allReady();
    const manifest = await postgres.manifest();
    await (await cluster.api(1)).applyYaml(claims === 1 ? manifest : withLogClaim(manifest));
    port = (await get(`${NAMESPACE}/services/db`)).spec.ports[0].nodePort;
    await until('the database starts', () => postgres.open?.(place()).then(() => true));
    await copied();
  });

  eachGoesOn();

  it('runs on when its machine is upgraded', async () => {
    await change([await writer()], MAIN);
    await until(
      'a group has one record',
      async () => (await leases()).filter((one) => linksOf(one).length > 0).length === (claims === 1 ? 0 : claims),
    );
    await copied();
  });

  const rewind = async () => skeinOn(await writer(), 'rewind', '--to', '0s', '--yes', '-n', 'default');

  it('gets a point while its copy is on the previous release, but no rewind', async () => {
    await cluster.kubectlMust(await writer(), ['annotate', 'pvc', '--all', 'volumes.skein.dev/points=true']);
    await skeinOn(await writer(), 'volume', 'points', '--take', '-n', 'default');
    await assert.rejects(rewind(), /no project is changed while peer h\d runs 0\.5\.0/);
    await until('the database commits', commit);
  });

  it('runs on when the others are upgraded, and its Lease is quiet', async () => {
    const own = await writer();
    await change(
      HOSTS.filter((host) => host !== own),
      MAIN,
    );
    await until('the Lease is quiet', async () => isQuiet(await lease()));
  });

  it('is rewound once all are upgraded', async () => {
    await skeinOn(await writer(), 'volume', 'points', '--take', '-n', 'default');
    const discarded = ++lastRow;
    await until('a row is committed', () => postgres.commit(place(), discarded));
    await rewind();
    await until('the database commits', commit);
    rewoundRows = acknowledged.length;
    assert.equal((await postgres.rows(place())).includes(discarded), false);
    await copied();
  });

  it('runs on when all are rolled back, and then fails over', async () => {
    const own = await writer();
    await change([own, ...HOSTS.filter((host) => host !== own)], PREVIOUS);
    await copied();
    const pool = `${cluster.agent(own).dataDir}/volumes/btrfs`;
    assert.match((await cluster.lab.exec(own, ['btrfs', 'subvolume', 'list', pool])).stdout, /clone-point/);
    safe = (own % HOSTS.length) + 1;
    await cluster.lab.cut(own);
    await until('the database commits elsewhere', async () => (await writer()) !== own && (await commit()));
    const there = new Set(await postgres.rows(place()));
    assert.deepEqual(
      acknowledged.slice(0, rewoundRows).filter((row) => !there.has(row)),
      [],
    );
    await cluster.lab.heal(own);
  });

  it('runs on when the upgrade is finished, and then fails over', async () => {
    await cluster.allReady();
    await copied();
    // The failover has lost some of the last rows.
    acknowledged.length = 0;
    await change(HOSTS, MAIN, async () => {
      await skeinOn(safe, 'upgrade', '--finish');
      await until('the Leases are migrated', async () => !(await leases()).some(isPreviousLayout));
      await until('the database commits', commit);
    });
    assert.equal((await leases()).filter(isPointer).length, claims - 1);
    await copied();
    const own = await writer();
    safe = (own % HOSTS.length) + 1;
    await cluster.lab.cut(own);
    await until('the database commits elsewhere', async () => (await writer()) !== own && (await commit()));
    assert.ok((await postgres.rows(place())).includes(acknowledged[0] as number));
    await cluster.lab.heal(own);
  });
}
