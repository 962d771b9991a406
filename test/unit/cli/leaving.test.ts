import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import type { Stored } from '../../../src/api/object.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../../src/api/resource.js';
import { BEHIND, COPIES, SKEIN_DRIVER, writeLeaseName } from '../../../src/api/storage/claims.js';
import { LAST_HOLDER } from '../../../src/api/storage/current-copies.js';
import type { VolumeSnapshotContent } from '../../../src/api/storage/snapshots.js';
import type { Lease } from '../../../src/api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../../src/api/types/core-v1.js';
import { seededRandom } from '../../../src/base/random.js';
import { Departure } from '../../../src/cli/leaving/departure.js';
import { lossesOnDisk, planDeparture, type ClusterVolumes, type Leaving } from '../../../src/cli/leaving/plan.js';
import { readStoredVolumes } from '../../../src/cli/leaving/stored-volumes.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { HOLDERS } from '../../../src/api/storage/holder-reports.js';
import { COPIED_AT } from '../../../src/api/storage/lease-notes.js';
import { MAX_LOSS_ANNOTATION } from '../../../src/api/storage/max-loss.js';
import { stored } from '../../support/stored.js';

const node = (name: string, isReady = true): Node => ({
  metadata: { name },
  status: { conditions: [{ type: 'Ready', status: isReady ? 'True' : 'Unknown' }] },
});
const SPEC = { csi: { driver: SKEIN_DRIVER, volumeHandle: 'v' }, claimRef: { namespace: 'ns', name: 'data' } };
const replicated = (homes: string, behind?: string) =>
  stored<PersistentVolume>({
    metadata: { name: 'v', annotations: { [COPIES]: homes, ...(behind ? { [BEHIND]: behind } : {}) } },
    spec: SPEC,
  });
const lossy = (homes: string) => {
  const { metadata, ...rest } = replicated(homes);
  return { ...rest, metadata: { ...metadata, annotations: { ...metadata.annotations, [MAX_LOSS_ANNOTATION]: '60' } } };
};
const local = (home: string): Stored<PersistentVolume> => {
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [home] }];
  return stored<PersistentVolume>({
    metadata: { name: 'v' },
    spec: { ...SPEC, nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } },
  });
};
const lease = (writer: string, isHeld = true): Lease => ({
  metadata: { namespace: 'kube-system', name: writeLeaseName('v'), annotations: { [LAST_HOLDER]: writer } },
  spec: { holderIdentity: isHeld ? writer : '' },
});
const LEAVING: Leaving = { node: 'a', obstacle: undefined, isErased: true };
const clusterOf = (volume: Stored<PersistentVolume>, held?: Lease, nodes = [node('a'), node('b')]): ClusterVolumes => ({
  nodes,
  volumes: [volume],
  leases: held ? [held] : [],
  snapshots: [],
});

describe('a machine that leaves', () => {
  const away = { obstacle: 'node a is not ready' };
  const [onlyA, onlyB] = [
    [node('a'), node('b', false)],
    [node('a', false), node('b')],
  ];
  const cases: readonly (readonly [string, ClusterVolumes, Partial<Leaving>, 'safe' | 'moves' | RegExp])[] = [
    ['a local volume', clusterOf(local('a')), {}, /claim ns\/data\): it is not replicated/],
    ["another node's volume", clusterOf(local('b')), {}, 'safe'],
    ['a volume that it writes', clusterOf(replicated('a,b'), lease('a')), {}, 'moves'],
    ['a released volume with a final copy', clusterOf(replicated('a,b'), lease('a', false)), {}, 'safe'],
    ['a released volume whose copy is behind', clusterOf(replicated('a,b', 'b'), lease('a', false)), {}, 'moves'],
    ['a volume without a copy yet', clusterOf(replicated('a'), lease('a')), {}, 'moves'],
    ['a volume whose copy is away', clusterOf(replicated('a,b'), lease('a'), onlyA), {}, /no other node can take/],
    ['the copy of a ready writer', clusterOf(replicated('a,b'), lease('b')), {}, 'safe'],
    ['a copy that the next writer lacks', clusterOf(replicated('a,b', 'b'), lease('b')), {}, 'moves'],
    ['the only copy of a dead writer', clusterOf(replicated('a,b'), lease('b'), onlyA), {}, /b wrote it last/],
    ['a volume that cannot move', clusterOf(replicated('a,b'), lease('a')), { obstacle: 'no majority' }, /last writes/],
    ['a dead writer that is erased', clusterOf(replicated('a,b'), lease('a'), onlyB), away, /last writes/],
    [
      'a dead writer that is only removed',
      clusterOf(replicated('a,b'), lease('a'), onlyB),
      { ...away, isErased: false },
      /its copy on b lacks what node a wrote/,
    ],
    [
      'a dead writer that is only removed, if a loss was chosen',
      clusterOf(lossy('a,b'), lease('a'), onlyB),
      { ...away, isErased: false },
      'safe',
    ],
    [
      'a dead writer whose copy is behind',
      clusterOf(replicated('a,b', 'b'), lease('a'), onlyB),
      { ...away, isErased: false },
      /no current copy/,
    ],
  ];
  for (const [what, cluster, more, expected] of cases) {
    it(`judges ${what}`, () => {
      const { moving, losses } = planDeparture(cluster, { ...LEAVING, ...more });
      assert.equal(moving.length, expected === 'moves' ? 1 : 0);
      if (typeof expected === 'string') assert.deepEqual(losses, []);
      else assert.match(losses.join(), expected);
    });
  }

  it('is the last sound holder if the writer reports damage', () => {
    const volume = stored({
      metadata: { name: 'v', annotations: { [COPIES]: 'a,b', [HOLDERS]: 'b/Damaged/' } },
      spec: SPEC,
    });
    assert.match(planDeparture(clusterOf(volume, lease('b')), LEAVING).losses.join(), /b wrote it last.*Damaged/);
    assert.deepEqual(planDeparture(clusterOf(volume, lease('a', false)), LEAVING).moving, [volume]);
  });

  it('names the writes that only a dead writer has', () => {
    const held = {
      ...lease('a'),
      metadata: { name: writeLeaseName('v'), annotations: { [COPIED_AT]: 'b=2026-01-01T00:00:00Z' } },
    };
    const { warnings } = planDeparture(clusterOf(lossy('a,b'), held, onlyB), {
      node: 'a',
      ...away,
      isErased: false,
    });
    assert.match(String(warnings), /copy on b lacks what node a wrote after 2026-01-01T00:00:00Z/);
  });

  it('names a pod that cannot follow its volume', () => {
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
    const pod = (name: string, nodeSelector = {}) => ({
      metadata: { namespace: 'ns', name },
      spec: { containers: [], volumes, nodeSelector },
    });
    const cluster = { ...clusterOf(replicated('a,b'), lease('a')), pods: [pod('free'), pod('picky', { disk: 'ssd' })] };
    assert.deepEqual(planDeparture(cluster, LEAVING).warnings, [
      'pod ns/picky may run on no node that can take its volumes',
    ]);
  });

  it('names a VolumeSnapshot that only it has', () => {
    const content = (name: string, homes: string) =>
      ({
        metadata: { name, annotations: { [COPIES]: homes } },
        spec: {
          driver: SKEIN_DRIVER,
          deletionPolicy: 'Delete',
          source: {},
          volumeSnapshotRef: { namespace: 'ns', name },
        },
      }) as VolumeSnapshotContent;
    const cluster = { ...clusterOf(local('b')), snapshots: [content('sole', 'a'), content('spread', 'a,b')] };
    assert.deepEqual(planDeparture(cluster, LEAVING).losses, ['VolumeSnapshot ns/sole: no other ready node has it']);
  });

  it('names the trash and unknown data on its disk, and all data if the cluster cannot be asked', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'skein-leaving-'));
    try {
      for (const file of ['plain/v/f', 'plain/orphan/f', 'plain/.trash-old/f', 'pool.img']) {
        const path = join(dataDir, 'volumes', file);
        await mkdir(dirname(path), { recursive: true });
        await writeFile(path, 'x');
      }
      await mkdir(join(dataDir, 'volumes/plain/empty'));
      const stored = await readStoredVolumes(dataDir);
      const subjects = (cluster?: ClusterVolumes) =>
        lossesOnDisk(stored, 'a', cluster).map((loss) => loss.split(':')[0]);
      const pool = `all volumes in ${dataDir}/volumes/pool.img, which is not mounted`;
      assert.deepEqual(subjects(clusterOf(replicated('a,b'))), ['volume orphan', 'trash entry old', pool]);
      assert.deepEqual(subjects(), ['volume orphan', 'volume v', 'trash entry old', pool]);
    } finally {
      await rm(dataDir, { recursive: true });
    }
  });

  describe('while its volumes move', () => {
    function begin(allowDataLoss: boolean, timeout: { moveTimeout?: string } = { moveTimeout: '30s' }) {
      const clock = new ManualClock();
      const client = new MemoryClient({ clock, random: seededRandom(1) });
      const cluster = clusterOf(replicated('a,b'), lease('a'));
      for (const one of cluster.nodes) client.seed(NODES, one);
      client.seed(PERSISTENTVOLUMES, replicated('a,b'));
      client.seed(LEASES, lease('a'));
      for (const name of ['data', 'other']) {
        const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: name } }];
        client.seed(PODS, {
          metadata: { namespace: 'ns', name },
          spec: { nodeName: 'a', containers: [], volumes },
        });
      }
      const sink = { write: () => true, once: () => undefined };
      const context = { stdin: Readable.from([]), stdout: sink, stderr: sink, env: {}, homeDir: '', clock };
      const flags = { allowDataLoss, ...timeout };
      const departure = new Departure(planDeparture(cluster, LEAVING), { client, leaving: LEAVING }, flags, context);
      const outcome = departure.moveVolumes().catch((error: Error) => error.message);
      const isCordoned = () => client.all(NODES)[0]?.spec?.unschedulable === true;
      return { clock, client, outcome, isCordoned };
    }

    it('stops only their pods, and goes on when the final copy has arrived', async () => {
      const { clock, client, outcome, isCordoned } = begin(false);
      await clock.advance(5_000);
      assert.ok(isCordoned());
      const stopping = client.all(PODS).filter(({ metadata }) => metadata.deletionTimestamp);
      assert.deepEqual(
        stopping.map(({ metadata }) => metadata.name),
        ['data'],
      );
      await client.update(LEASES, lease('a', false));
      await clock.advance(2_000);
      assert.equal(await outcome, 'a');
    });

    it('gives up without a loss when they take too long, even with --allow-data-loss', async () => {
      const { clock, outcome, isCordoned } = begin(true);
      await clock.advance(35_000);
      assert.match((await outcome) ?? '', /not removed, because no other node has received/);
      assert.ok(!isCordoned());
    });

    it('waits for as long as a slow copy advances, unless it was given a time', async () => {
      const claim = (reason: string) => ({
        metadata: { namespace: 'ns', name: 'data' },
        status: { conditions: [{ type: 'skein.dev/Copied', status: 'False', reason }] },
      });
      const patient = begin(false, {});
      const hurried = begin(false);
      for (const { client, clock } of [patient, hurried]) {
        client.seed(PERSISTENTVOLUMECLAIMS, claim('CopyTooSlow'));
        await clock.advance(1_200_000);
      }
      assert.deepEqual([patient.isCordoned(), hurried.isCordoned()], [true, false]);
      await patient.client.updateStatus(PERSISTENTVOLUMECLAIMS, claim('NoCopyFollows'));
      await patient.clock.advance(610_000);
      assert.match((await patient.outcome) ?? '', /not removed, because no other node has received/);
    });

    it('accepts no loss that it has not announced', async () => {
      const { clock, client, outcome, isCordoned } = begin(true);
      await clock.advance(2_000);
      await client.updateStatus(NODES, node('b', false));
      await clock.advance(2_000);
      assert.match((await outcome) ?? '', /would be lost now/);
      assert.ok(!isCordoned());
    });
  });
});
