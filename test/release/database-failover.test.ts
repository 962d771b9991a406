/**
 * PostgreSQL on a replicated volume survives its machine, while a client commits numbered rows. `scripts/release-check` runs
 * the tests named "in time" in its step `timing`, and the others in `volumes`.
 */
import assert from 'node:assert/strict';
import { leastOf } from '../../src/volumes/replicated/lease-plan.js';
import { postgres } from '../chaos/postgres.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { note } from '../e2e/harness/report.js';
import { assertInTime } from '../e2e/harness/timing.js';
import { waiter } from '../support/eventually.js';
import { isFrozen } from '../support/frozen.js';

const NAMESPACE = '/api/v1/namespaces/default';
const until = waiter(90_000, { pollMs: 200 });

for (const hasWitness of [false, true])
  describe(`a database on ${hasWitness ? 'two machines with a witness' : 'three machines'}`, function () {
    this.timeout(1_200_000);
    const cluster = useCluster(3, { agents: false, env: { SKEIN_VOLUME_GIGABYTES: '4' } });
    const { lab } = cluster;
    const hosts = hasWitness ? [1, 2] : [1, 2, 3];
    /** Clients go through a host that has no fault. */
    let safe = 1;
    let port = 0;
    let lastRow = 0;

    const get = async (path: string): Promise<Json> => (await cluster.api(safe)).get(path);
    const place = () => ({ address: cluster.agent(safe).address, port });
    const writer = async () => Number((await get(`${NAMESPACE}/pods/db-0`)).spec.nodeName.slice(1));
    const copied = async () =>
      (await get(`${NAMESPACE}/persistentvolumeclaims/data-db-0`)).status.conditions.find(
        ({ type }: Json) => type === 'skein.dev/Copied',
      );

    /** Resolves with the writer's host, and makes another one the safe one. */
    async function healthy(): Promise<number> {
      const host = await until('the database answers and its copy follows', async () => {
        await postgres.rows(place());
        for (const one of hosts) assert.ok(await cluster.nodeIsReady(await cluster.api(safe), `h${one}`), `h${one}`);
        const [{ reason, message }, own] = [await copied(), await writer()];
        assert.ok(reason === 'CopyFollows' && message.startsWith(`written on node h${own}`), message);
        return own;
      });
      safe = (host % hosts.length) + 1;
      return host;
    }

    /** The processes that have mounted the volume from the host's pool. */
    async function writersOn(host: number): Promise<number[]> {
      const device = (await must('findmnt', ['-no', 'SOURCE', `${cluster.agent(host).dataDir}/volumes/btrfs`])).trim();
      const script = 'grep -ls -- "/volumes/pvc-.* - btrfs $0 " /proc/[0-9]*/mountinfo';
      const { stdout } = await run('sh', ['-c', script, device]);
      return [...stdout.matchAll(/^\/proc\/(\d+)/gm)].map(([, pid]) => Number(pid));
    }

    /** Commits rows until the database runs on another host, and tells what the fault has cost. */
    async function suffer(host: number, strike: () => Promise<unknown>) {
      const acknowledged: { row: number; atMs: number }[] = [];
      const ending = new AbortController();
      const client = (async () => {
        while (!ending.signal.aborted) {
          const row = ++lastRow;
          if (await postgres.commit(place(), row).catch(() => false))
            acknowledged.push({ row, atMs: performance.now() });
        }
      })();
      const commitsUntil = (ms: number) => until('rows are committed', () => (acknowledged.at(-1)?.atMs ?? 0) > ms);
      let saidMs: number, beganMs: number;
      try {
        // Longer than a round of copies, so that some rows must survive.
        await commitsUntil(performance.now() + 15_000);
        saidMs = 1000 * Number(/at most (\d+) s behind/.exec((await copied()).message)?.[1]);
        beganMs = performance.now();
        await strike();
        // The pods of an agent that was stopped are replaced only after two minutes.
        await waiter(240_000, { pollMs: 200 })(
          'the database has moved',
          async () => ![host, NaN].includes(await writer()),
        );
        await commitsUntil(performance.now() + 3_000);
      } finally {
        ending.abort();
        await client;
      }
      const there = new Set(await postgres.rows(place()));
      const missing = acknowledged.filter(({ row }) => !there.has(row));
      const lostMs = Math.max(0, beganMs - (missing[0]?.atMs ?? Infinity));
      const gapMs = Math.max(...acknowledged.map(({ atMs }, at) => atMs - (acknowledged[at - 1]?.atMs ?? atMs)));
      note(`${missing.length} of ${acknowledged.length} rows are missing, of the last ${Math.round(lostMs)} ms`);
      assert.ok(lostMs <= saidMs, `${lostMs} ms are lost, and the claim said at most ${saidMs}`);
      return { missing, gapMs };
    }

    before('the database runs', async () => {
      await postgres.prepare?.(cluster);
      await cluster.agent(1).start();
      await cluster.ready(1);
      const token = await cluster.agent(1).createToken();
      await cluster.agent(2).start('--join', token);
      await cluster.agent(3).start('--join', token, ...(hasWitness ? ['--witness'] : []));
      for (const host of hosts) await cluster.ready(host);
      await (await cluster.api(1)).applyYaml(await postgres.manifest());
      port = (await get(`${NAMESPACE}/services/db`)).spec.ports[0].nodePort;
      await until('the database starts', () => postgres.open?.(place()).then(() => true));
    });

    it('loses no row in a drain', async () => {
      const host = await healthy();
      const drain = ['drain', `h${host}`, '--ignore-daemonsets', '--force'];
      const { missing } = await suffer(host, () => cluster.kubectlMust(safe, drain, { timeoutMs: 90_000 }));
      await cluster.kubectlMust(safe, ['uncordon', `h${host}`]);
      assert.deepEqual(missing, []);
    });

    it('loses no row when its agent is stopped', async () => {
      const host = await healthy();
      const { missing } = await suffer(host, () => cluster.agent(host).stop());
      await cluster.agent(host).start();
      assert.deepEqual(missing, []);
    });

    it('loses no row when all machines lose power and its own boots last', async () => {
      const [host, row] = [await healthy(), ++lastRow];
      await until('a row is committed', () => postgres.commit(place(), row));
      await Promise.all([1, 2, 3].map((one) => cluster.agent(one).kill()));
      for (const one of [1, 2, 3]) await lab.run(one === host ? 'kill' : 'reboot', one);
      await postgres.prepare?.(cluster);
      await Promise.all([1, 2, 3].filter((one) => one !== host).map((one) => cluster.agent(one).start()));
      await until('an Event says what the pod waits for', async () =>
        (await get(`${NAMESPACE}/events`)).items.some(({ message }: Json) => message.includes('has just started')),
      );
      await lab.run('reboot', host);
      await postgres.prepare?.(cluster);
      await cluster.agent(host).start();
      await healthy();
      assert.ok((await postgres.rows(place())).includes(row));
    });

    it('continues in time when its machine is killed', () =>
      assertInTime(async () => {
        const host = await healthy();
        const { gapMs } = await suffer(host, async () => {
          await cluster.agent(host).kill();
          await lab.run('kill', host);
        });
        await lab.run('start', host);
        await postgres.prepare?.(cluster);
        await cluster.agent(host).start();
        return { database: gapMs };
      }));

    it('continues in time when its cable is cut, and never runs twice', () =>
      assertInTime(async () => {
        const host = await healthy();
        const { gapMs } = await suffer(host, () => lab.cut(host));
        const running = (await writersOn(host)).filter((pid) => !isFrozen(pid));
        assert.deepEqual(running, [], 'the old database is frozen, although nobody could tell its machine');
        await lab.heal(host);
        await until('the old database is killed', async () => (await writersOn(host)).length === 0);
        return { database: gapMs };
      }));

    // A third machine would get a new copy.
    if (hasWitness)
      it('waits for its machine if the only copy is outdated', async () => {
        const host = await healthy();
        const [other, row] = [safe, ++lastRow];
        safe = host;
        await lab.cut(other);
        await until('a row is committed', () => postgres.commit(place(), row));
        await until('the copy counts as outdated', async () => {
          const { items } = await get('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases');
          // Only a snapshot of the next term, which no machine has, may take over.
          return items.some((lease: Json) => leastOf(lease)?.term === lease.spec.leaseTransitions + 1);
        });
        await lab.cut(host);
        await lab.heal(other);
        safe = other;
        await until('an Event says what the pod waits for', async () =>
          (await get(`${NAMESPACE}/events`)).items.some(({ message }: Json) =>
            message.includes(`older than what node h${host} has`),
          ),
        );
        await lab.heal(host);
        await healthy();
        assert.ok((await postgres.rows(place())).includes(row));
      });
  });
