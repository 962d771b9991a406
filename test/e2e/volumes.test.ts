/** A database on a volume with copies, on real hosts: it moves with everything when its machine is drained, and never runs on two when that is cut off. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { nodesOfVolume } from '../../src/api/storage/claims.js';
import { ownerLeaseOf } from '../../src/api/storage/current-copies.js';
import { FAIL_OVER } from '../../src/api/storage/failovers.js';
import { acceptedCopiesOf, copiedAtOf } from '../../src/api/storage/lease-notes.js';
import { Database } from '../chaos/database.js';
import { rowsFile } from '../chaos/rows-file.js';
import { summaryOf, webhookServer } from '../support/alert-servers.js';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { commandLine, MAIN } from './harness/program.js';
import { giveHarmlessCommands, nodesAreClean, skein, withInit } from './harness/reboots.js';
import { loudlySkipped, note } from './harness/report.js';
import { eventually } from '../support/eventually.js';
import { loopbackAddressOf, SERVER_PORT, TUNNEL_PORT } from '../../src/volumes/nfs/plan.js';

const CLAIM = '/api/v1/namespaces/default/persistentvolumeclaims/data-database-0';
const POD = '/api/v1/namespaces/default/pods/database-0';

describe('a database on a volume with copies', function () {
  this.timeout(180_000);
  const cluster = useCluster(3, {
    agents: false,
    problems: [
      /^PersistentVolumeClaim default\/data-database-0 failed over/,
      /^Node h\d has set data aside/,
      /^Cluster does not deliver all alerts/,
    ],
  });
  const ending = new AbortController();
  const database = new Database(cluster, rowsFile);
  let running: Promise<void> = Promise.resolve();

  before(async function () {
    const reason = Database.reason(rowsFile);
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    giveHarmlessCommands(cluster);
    await cluster.startAgents();
    await database.open(60_000);
    running = database.run(ending.signal);
  });
  after(async () => {
    ending.abort();
    await running;
  });

  /** The host that has the database, and another; once a copy follows. */
  async function place(): Promise<{ readonly host: number; readonly other: number }> {
    await eventually('a copy follows', 60_000, async () => {
      const { status } = await (await cluster.api(1)).get(CLAIM);
      return status.conditions?.some(({ reason }: Json) => reason === 'CopyFollows') || undefined;
    });
    const api = await cluster.api(1);
    // Just after a failover, that condition is still the former writer's.
    await eventually('the Lease has the time of each copy', 60_000, async () => {
      const { volumeName } = (await api.get(CLAIM)).spec;
      const { items } = await api.get('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases');
      const lease = ownerLeaseOf(volumeName, new Map(items.map((one: Json) => [one.metadata.name, one])));
      const homes = nodesOfVolume(await api.get(`/api/v1/persistentvolumes/${volumeName}`));
      const copies = homes.filter((home) => home !== lease?.spec?.holderIdentity);
      return copies.length > 0 && copies.every((home) => copiedAtOf(lease).has(home));
    });
    const { spec } = await api.get(POD);
    const host = Number(spec.nodeName.slice(1));
    return { host, other: (host % 3) + 1 };
  }

  it('loses no row when its machine is drained', async () => {
    const { host, other } = await place();
    const sinceMs = performance.now();
    await cluster.kubectlMust(other, ['drain', `h${host}`, '--ignore-daemonsets', '--force']);
    await database.settled(60_000);
    note(`rows again ${((performance.now() - sinceMs) / 1000).toFixed(1)} s after the drain began`);
    await database.judge(sinceMs, false, 0);
    await cluster.kubectlMust(other, ['uncordon', `h${host}`]);
    assert.deepEqual(database.broken, []);
    assert.notEqual((await place()).host, host);
  });

  it('has its lag among the metrics of the machine that writes now, and of no other', async () => {
    const { host } = await place();
    const lag = /^skein_volume_copy_lag_seconds\{namespace="default",persistentvolumeclaim="data-database-0"\} \d/m;
    for (const one of [1, 2, 3]) {
      await eventually(`the metrics of h${one}`, 30_000, async () => {
        const text = await cluster.kubectlMust(1, ['get', '--raw', `/api/v1/nodes/h${one}/proxy/metrics`]);
        return lag.test(text) === (one === host);
      });
    }
  });

  it('loses no row and raises no alert when its machine is rebooted', async () => {
    const { host } = await place();
    // This is the address of the lab's bridge.
    const receiver = await webhookServer(undefined, cluster.agent(1).address.replace(/\d+$/, '254'));
    try {
      const added = await skein(cluster, ['alerts', 'add', 'hook', '--type', 'webhook'], `${receiver.url}/\n`);
      assert.equal(added.code, 0, added.stderr);
      const sinceMs = performance.now();
      const { result, order } = await withInit(cluster, skein(cluster, ['reboot', `h${host}`, '--yes']));
      assert.deepEqual([result.code, order], [0, [host]], result.stderr);
      cluster.closeConnections();
      await database.settled(60_000);
      await database.judge(sinceMs, false, 0);
      assert.deepEqual(database.broken, []);
      await nodesAreClean(cluster);
      assert.deepEqual(receiver.notifications('/').flatMap(summaryOf), []);
      await skein(cluster, ['alerts', 'test']);
      assert.equal(receiver.notifications('/').length, 1, 'an alert would have arrived');
    } finally {
      await receiver.close();
    }
  }).timeout(360_000);

  it('is joined by a Deployment whose replicas share a claim and a subPath through a rolling update', async () => {
    const api = await cluster.api(1);
    await api.call('POST', '/api/v1/namespaces/default/persistentvolumeclaims', {
      metadata: { name: 'shared' },
      spec: {
        storageClassName: 'skein-replicated',
        accessModes: ['ReadWriteMany'],
        resources: { requests: { storage: '10Mi' } },
      },
    });
    const container = {
      name: 'c',
      image: 'busybox:skein',
      command: ['sh', '-c', 'hostname >>/data/starts; exec sleep 600'],
      volumeMounts: [{ name: 'data', mountPath: '/data', subPath: 'app' }],
    };
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'shared' } }];
    const labels = { app: 'shared' };
    await api.call('POST', '/apis/apps/v1/namespaces/default/deployments', {
      metadata: { name: 'shared' },
      spec: {
        replicas: 2,
        selector: { matchLabels: labels },
        template: {
          metadata: { labels },
          spec: { terminationGracePeriodSeconds: 0, volumes, containers: [container] },
        },
      },
    });
    await cluster.rolledOut(1, 'default', 'shared', 60_000);
    await eventually('there is a copy', 60_000, async () => {
      const { status } = await api.get('/api/v1/namespaces/default/persistentvolumeclaims/shared');
      return status.conditions?.some(({ reason }: Json) => reason === 'CopyFollows') || undefined;
    });
    await cluster.kubectlMust(1, ['rollout', 'restart', 'deployment/shared']);
    await cluster.rolledOut(1, 'default', 'shared', 60_000);
    await eventually('four pods have written to one file', 60_000, async () => {
      const starts = await cluster.kubectlMust(1, ['exec', 'deployment/shared', '--', 'cat', '/data/starts']);
      return starts.trim().split('\n').length === 4;
    });
    await cluster.kubectlMust(1, ['delete', 'deployment/shared', 'pvc/shared']);
  });

  // With a client in user space: whether the kernel has one is for `scripts/release-check vm`.
  it('is joined by a volume that another node reads over NFS, also after its node has handed it over', async () => {
    const api = await cluster.api(1);
    const namespace = '/api/v1/namespaces/default';
    await api.call('POST', '/apis/storage.k8s.io/v1/storageclasses', {
      metadata: { name: 'nfs' },
      provisioner: 'volumes.skein.dev',
      parameters: { nfs: 'true', copies: '1' },
      volumeBindingMode: 'WaitForFirstConsumer',
    });
    await api.call('POST', `${namespace}/persistentvolumeclaims`, {
      metadata: { name: 'files' },
      spec: { storageClassName: 'nfs', accessModes: ['ReadWriteMany'], resources: { requests: { storage: '10Mi' } } },
    });
    const run = (name: string, host: number) =>
      api.call('POST', `${namespace}/pods`, {
        metadata: { name },
        spec: {
          nodeSelector: { 'kubernetes.io/hostname': `h${host}` },
          terminationGracePeriodSeconds: 0,
          volumes: [{ name: 'files', persistentVolumeClaim: { claimName: 'files' } }],
          containers: [
            {
              name: 'c',
              image: 'busybox:skein',
              command: ['sleep', '600'],
              volumeMounts: [{ name: 'files', mountPath: '/files' }],
            },
          ],
        },
      });
    await run('writer', 1);
    const { value: volume } = await eventually('there is a copy', 60_000, async () => {
      const { spec, status } = await api.get(`${namespace}/persistentvolumeclaims/files`);
      return status.conditions?.some(({ reason }: Json) => reason === 'CopyFollows') ? spec.volumeName : undefined;
    });
    const { metadata } = await api.get(`/api/v1/persistentvolumes/${volume}`);
    const [copy, client] = metadata.annotations['volumes.skein.dev/copies'] === 'h1,h2' ? [2, 3] : [3, 2];
    await run('reader', client);
    const url = (port: number) => `nfs://${loopbackAddressOf(volume)}//note?version=4&nfsport=${port}`;
    const reads = (text: string) =>
      eventually(`h${client} reads "${text}"`, 60_000, async () => {
        const { stdout } = await cluster.lab.exec(client, ['timeout', '10', 'nfs-cat', url(TUNNEL_PORT)]);
        return stdout === `${text}\n`;
      });
    const write = (text: string) =>
      cluster.kubectlMust(1, ['exec', 'writer', '--', 'sh', '-c', `echo ${text} >/files/note`]);
    await cluster.kubectlMust(1, ['wait', 'pod/writer', '--for=condition=Ready', '--timeout=60s']);
    await write('first');
    await reads('first');
    const asNobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
    for (const [host, port] of [
      [client, TUNNEL_PORT],
      [1, SERVER_PORT],
    ] as const) {
      const { code, stdout, stderr } = await cluster.lab.exec(host, [...asNobody, 'nfs-cat', url(port)]);
      assert.deepEqual([code, stdout], [10, ''], stderr);
      assert.match(stderr, /^Failed to (mount|open)/);
      assert.equal((await cluster.lab.exec(host, ['nfs-cat', url(port)])).stdout, 'first\n', 'root reads there');
    }

    await write('last');
    await cluster.kubectlMust(1, ['cordon', 'h1']);
    await cluster.kubectlMust(1, ['delete', 'pod/writer']);
    await eventually('the copy has the volume', 60_000, async () => {
      const { spec } = await api.get(`/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/volume-${volume}`);
      return spec.holderIdentity === `h${copy}`;
    });
    await reads('last');
    await cluster.kubectlMust(1, ['uncordon', 'h1']);
    await cluster.kubectlMust(1, ['delete', 'pod/reader', 'pvc/files']);
    await eventually('the server has ended', 60_000, async () => {
      const { code, stdout } = await cluster.lab.exec(copy, ['ss', '-Hltn', `sport = :${SERVER_PORT}`]);
      return code === 0 && stdout === '';
    });
  });

  it('runs on when its machine is cut off, never on both, and has all rows but those that its claim told', async () => {
    const { host, other } = await place();
    const behindMs = await database.behindMs();
    assert.ok(behindMs < Infinity);
    const sinceMs = performance.now();
    await cluster.lab.cut(host);
    await database.settled(60_000);
    note(`rows again ${((performance.now() - sinceMs) / 1000).toFixed(1)} s after the cut`);
    await database.judge(sinceMs, true, behindMs);
    await cluster.lab.heal(host);
    const { spec } = await (await cluster.api(other)).get(POD);
    assert.notEqual(spec.nodeName, `h${host}`);
    assert.deepEqual(database.broken, []);
  });

  const skeinOn = (host: number, ...args: string[]) =>
    cluster.lab.exec(host, commandLine(MAIN, ...args, '--data-dir', cluster.lab.dataDir(host)), {
      timeoutMs: 150_000,
    });

  it('loses no row to a cut by default, and fails over only at the command', async () => {
    // A machine that has just been connected again still has the state from before the merge.
    await cluster.allReady();
    await cluster.kubectlMust(1, ['annotate', 'pvc/data-database-0', 'volumes.skein.dev/max-loss-seconds-']);
    const failOver = (host: number, ...flags: string[]) =>
      skeinOn(host, 'volume', 'failover', 'data-database-0', ...flags);
    const cutUntil = async (what: string, has: (other: number) => Promise<boolean>) => {
      const { host, other } = await place();
      const [behindMs, sinceMs] = [await database.behindMs(), performance.now()];
      await cluster.lab.cut(host);
      await eventually(what, 90_000, () => has(other));
      return { host, other, behindMs, sinceMs };
    };
    assert.match((await failOver(1, '--yes')).stderr, /which is ready.*nothing was changed/);

    // The copy's node says this only when the Lease has run out.
    const first = await cutUntil('the copy declines', async (other) => {
      const { items } = await (await cluster.api(other)).get('/api/v1/namespaces/default/events');
      return items.some(({ message }: Json) => /may lack the last writes/.test(message));
    });
    assert.match((await skeinOn(first.other, 'status')).stdout, /skein volume failover default\/data-database-0/);
    const asked = await failOver(first.other);
    assert.match(asked.stderr, new RegExp(`lacks what node h${first.host} wrote after 20[^]*Confirm with --yes`));
    await cluster.lab.heal(first.host);
    await eventually('the pod runs again', 90_000, async () => {
      const { status } = await (await cluster.api(first.other)).get(POD);
      return status.containerStatuses?.[0]?.ready === true;
    });
    await database.settled(60_000);
    await database.judge(first.sinceMs, false, 0);
    assert.deepEqual(database.broken, []);

    await cluster.allReady();
    const second = await cutUntil('the claim waits', async (other) =>
      /Confirm with --yes/.test((await failOver(other)).stderr),
    );
    const { code, stdout, stderr } = await failOver(second.other, '--yes');
    assert.equal(code, 0, stderr);
    assert.match(stdout, /default\/data-database-0 failed over to node h\d/);
    await database.settled(60_000);
    await database.judge(second.sinceMs, true, second.behindMs);
    await cluster.lab.heal(second.host);
    assert.deepEqual(database.broken, []);
  }).timeout(360_000);

  it("fails over at the command of a project's user, whose consent does not outlast that loss", async () => {
    await cluster.allReady();
    const { host, other } = await place();
    const grant = join(cluster.lab.dataDir(other), 'grant.yaml');
    const granted = await skeinOn(other, 'access', 'grant', 'dev', '-p', 'default', '-o', grant);
    assert.equal(granted.code, 0, granted.stderr);
    const failOver = (...flags: string[]) =>
      cluster.lab.exec(
        other,
        commandLine(MAIN, 'volume', 'failover', 'default/data-database-0', '--kubeconfig', grant, ...flags),
        {
          timeoutMs: 150_000,
        },
      );
    assert.match((await failOver('--yes')).stderr, /does not wait for a failover.*nothing was changed/);
    await cluster.kubectlMust(other, ['annotate', 'pvc/data-database-0', `${FAIL_OVER}=2027-01-01T00:00:00Z`]);
    const [behindMs, sinceMs] = [await database.behindMs(), performance.now()];
    await cluster.lab.cut(host);
    await eventually('the writes are named', 90_000, async () =>
      new RegExp(`lacks what node h${host} wrote after 20[^]*Confirm with --yes`).test((await failOver()).stderr),
    );
    const { items } = await (
      await cluster.api(other)
    ).get('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases');
    assert.deepEqual(items.flatMap(acceptedCopiesOf), []);
    const { code, stdout, stderr } = await failOver('--yes');
    assert.equal(code, 0, stderr);
    assert.match(stdout, new RegExp(`default/data-database-0 is now written on node h[^${host}]`));
    await database.settled(60_000);
    await database.judge(sinceMs, true, behindMs);
    await cluster.lab.heal(host);
    assert.deepEqual(database.broken, []);
  });
});
