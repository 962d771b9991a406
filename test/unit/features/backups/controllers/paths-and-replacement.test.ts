import assert from 'node:assert/strict';
import type { ArchiveNote } from '../../../../../src/api/backups/resources.js';
import { backupsIn, manifestTags, partsOf, partTags, type Manifest } from '../../../../../src/api/backups/catalog.js';
import type { StoredObject } from '../../../../../src/api/backups/contents.js';
import {
  BackupError,
  BACKUPRESTORES,
  BACKUPSCHEDULES,
  type Successor,
} from '../../../../../src/api/backups/resources.js';
import type { KubeObject } from '../../../../../src/api/object.js';
import { restoreProblems, unsavedProblems } from '../../../../../src/api/problems/data.js';
import type { World } from '../../../../../src/api/problems/problem.js';
import {
  CONFIGMAPS,
  CRONJOBS,
  DEPLOYMENTS,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STATEFULSETS,
  STORAGECLASSES,
} from '../../../../../src/api/resource.js';
import { ANNOTATION, COPIES, SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import { REPLACED, type StagingRoom } from '../../../../../src/api/storage/staging.js';
import type { BackupActions, OpenTarget, Staging } from '../../../../../src/features/backups/controllers/actions.js';
import { backupControllers } from '../../../../../src/features/backups/controllers/controllers.js';
import type { Json } from '../../../../e2e/harness/api.js';
import { harness, type Harness } from '../../../control/controllers/harness.js';

const KINDS = [NAMESPACES, PERSISTENTVOLUMES, PERSISTENTVOLUMECLAIMS, PODS, STATEFULSETS, DEPLOYMENTS, CONFIGMAPS];
const PLACE = { url: 's3:host/bucket', secretName: 's' };
const INCLUDED = { 'backup.skein.dev/host-paths': 'v0, v1' };
const MIB = 2 ** 20;
const AMPLE = { roomBytes: 900 * MIB, safeBytes: 800 * MIB, oldBytes: 450 * MIB, trashBytes: 0, keepsOld: true };
const OWNED = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'set', controller: true }];

const mounting = (...sources: Json[]) => ({
  volumes: sources.map((source, at) => ({ name: `v${at}`, ...source })),
  containers: [{ name: 'c', volumeMounts: sources.map((_, at) => ({ name: `v${at}`, mountPath: `/v${at}` })) }],
});
const at = (path: string) => ({ hostPath: { path } });
const CLAIM = { persistentVolumeClaim: { claimName: 'data' } };

describe('backups of what is not on btrfs', () => {
  let h: Harness;
  let taken: { manifest: Manifest; objects: StoredObject[] }[];
  let notes: ArchiveNote[];
  let done: string[];
  let pathFailure: Error | undefined;
  let room: StagingRoom | Error;
  /** What reading the data of a claim waits for. */
  let reading: (signal: AbortSignal) => Promise<void>;
  const staged = new Set<string>();
  const all = (kind: Json): Json[] => h.client.all(kind);
  const schedule = () => all(BACKUPSCHEDULES)[0];

  const placeOf = ({ node, path, claim }: Successor) => `${node}:${path ?? claim}`;
  const staging = (): Staging => ({
    room: () => (room instanceof Error ? Promise.reject(room) : Promise.resolve(room)),
    has: async (one) => staged.has(placeOf(one)),
    async swap(one) {
      if (!staged.delete(placeOf(one))) return undefined;
      done.push(`replace ${placeOf(one)}`);
      return [];
    },
    discard: async (one) => void staged.delete(placeOf(one)),
    purge: async (node, volume) => void done.push(`purge ${node}:${volume}`),
  });

  function open(_: unknown, signal: AbortSignal): Promise<Partial<OpenTarget>> {
    const objects = KINDS.flatMap((kind) => h.client.all<KubeObject>(kind).map((object) => ({ ...kind, object })));
    const backupOf = (id: string) => taken.find(({ manifest }) => manifest.id === id) ?? assert.fail(id);
    const part = (what: string) => {
      done.push(what);
      return Promise.resolve({ snapshot: '', file: '', bytes: 400 * MIB, sha256: '', note: notes.shift() });
    };
    return Promise.resolve({
      list: () =>
        Promise.resolve(
          backupsIn(
            taken.flatMap(({ manifest }) =>
              [manifestTags(manifest), ...partsOf(manifest).map(() => partTags(manifest))].map((tags) => ({
                id: '',
                tags,
              })),
            ),
          ),
        ),
      removeStaleLocks: () => Promise.resolve(),
      capture: () => Promise.resolve({ objects, commit: async (manifest) => void taken.push({ manifest, objects }) }),
      saveVolume: (_, { claim }) => part(`save ${claim}`),
      savePath: (_, { node, path }) => (pathFailure ? Promise.reject(pathFailure) : part(`save ${node}:${path}`)),
      manifestOf: ({ id }) => Promise.resolve(backupOf(id).manifest),
      objectsOf: ({ id }) => Promise.resolve(backupOf(id).objects),
      verify: () => reading(signal).then(() => void done.push('verify')),
      async stage(one) {
        if (one.path === undefined) await reading(signal);
        else if (pathFailure) throw pathFailure;
        staged.add(placeOf(one));
        return [];
      },
      loadVolume: async (_part, node) => void done.push(`load ${node}`),
      loadPath: ({ node, path }, replace) =>
        pathFailure
          ? Promise.reject(pathFailure)
          : part(`${replace ? 'replace' : 'fill'} ${node}:${path}`).then(() => []),
    });
  }

  function seedClaim(name: string, driver = SKEIN_DRIVER, annotations = {}): void {
    const metadata = { namespace: 'shop', name, annotations: { [ANNOTATION.bindCompleted]: 'yes', ...annotations } };
    const claim = h.client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata,
      spec: { volumeName: name, storageClassName: 'own' },
    });
    h.client.seed(PERSISTENTVOLUMES, {
      metadata: { name, annotations: { [COPIES]: 'a' } },
      spec: {
        persistentVolumeReclaimPolicy: 'Delete',
        claimRef: { namespace: 'shop', name, uid: claim.metadata.uid },
        capacity: { storage: '1' },
        csi: { driver, volumeHandle: name },
      },
    });
  }

  function seedDatabase(spec: Json, annotations = {}, nodeName = 'a'): void {
    const template = { metadata: { annotations }, spec };
    const persistentVolumeClaimRetentionPolicy = { whenScaled: 'Delete' };
    const set = { replicas: 1, template, persistentVolumeClaimRetentionPolicy };
    if (all(STATEFULSETS).length === 0)
      h.client.seed(STATEFULSETS, { metadata: { namespace: 'shop', name: 'db' }, spec: set } as Json);
    const metadata = { namespace: 'shop', name: 'db-0', annotations, ownerReferences: OWNED };
    h.client.seed(PODS, { metadata, spec: { ...spec, nodeName } });
  }
  const endPod = () => h.client.delete(PODS, 'shop', 'db-0', { gracePeriodSeconds: 0 });

  async function backUp(): Promise<Json> {
    const annotations = { 'backup.skein.dev/run': String(taken.length) };
    const spec = { schedule: '@every 100h', trialSchedule: 'never', retention: { last: 9 }, target: PLACE };
    if (schedule()) await h.client.patch(BACKUPSCHEDULES, '', 'main', 'merge', { metadata: { annotations } });
    else h.client.seed(BACKUPSCHEDULES, { metadata: { name: 'main', annotations }, spec });
    await h.clock.advance(2_000);
    return schedule().status.lastRun;
  }

  async function restore(spec: Json, replace = false, allowsLoss = false): Promise<() => Json> {
    const name = `r${all(BACKUPRESTORES).length}`;
    const metadata = {
      name,
      annotations: {
        'backup.skein.dev/replace': String(replace),
        'backup.skein.dev/allow-data-loss': String(allowsLoss),
      },
    };
    h.client.seed(BACKUPRESTORES, { metadata, spec: { target: PLACE, namespace: 'shop', ...spec } });
    await h.clock.advance(5_000);
    return () => all(BACKUPRESTORES).find((one) => one.metadata.name === name).status;
  }

  beforeEach(async () => {
    [h, taken, notes, done, pathFailure] = [harness(), [], [], [], undefined];
    room = AMPLE;
    reading = () => Promise.resolve();
    staged.clear();
    h.client.seed(STORAGECLASSES, { metadata: { name: 'own' }, provisioner: SKEIN_DRIVER });
    h.client.seed(NAMESPACES, { metadata: { name: 'shop' } });
    for (const name of ['a', 'b'])
      h.client.seed(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
    await h.run(
      backupControllers(h, {
        clusterId: 'own',
        hasMajority: () => true,
        movedBytes: () => 0,
        open,
        staging,
      } as unknown as BackupActions),
    );
  });
  afterEach(() => h.stop());

  it('read a directory again that was taken for quiet, and warn if it was not saved at one instant', async () => {
    seedClaim('data');
    const [quiet, busy] = [false, true].map((wasBusy) => ({ wasBusy, hasMounts: false }));
    notes = [{ ...quiet, torn: 'quiet' }, busy] as ArchiveNote[];
    assert.deepEqual([(await backUp()).warnings, done], [undefined, ['save data', 'save data']]);
    notes = [{ ...busy, torn: 'no room' }] as ArchiveNote[];
    assert.match((await backUp()).message, /claim shop\/data: its files changed while they were saved.*\(no room\)/);
  });

  it("hold each written path, unless it is the system's or was left out by choice", async () => {
    const paths = [
      '/srv/db',
      '/srv/db/wal',
      '/srv/cache',
      '/run/x',
      '/tmp',
      '/srv/x.sock',
      '/run/media/disk',
      '/var/log',
    ];
    const annotations = { 'backup.skein.dev/skip-host-paths': 'v2', 'backup.skein.dev/host-paths': 'v7' };
    seedDatabase(mounting(...paths.map(at), { hostPath: { path: '/srv/tty', type: 'CharDevice' } }), annotations);
    assert.equal((await backUp()).result, 'Succeeded');
    assert.deepEqual(done, ['save a:/srv/db', 'save a:/run/media/disk', 'save a:/var/log']);
    assert.deepEqual(taken[0]?.manifest.unsaved, [{ namespace: 'shop', what: 'the path /srv/cache', isSkipped: true }]);
    assert.deepEqual(schedule().status.lastGoodSkipped.claims, []);
  });

  it('hold a volume of Docker, and are incomplete while a pod may write anywhere on its machine', async () => {
    seedDatabase(mounting(...['/var/lib/docker/volumes', '/var/lib/docker/volumes/db/_data', '/'].map(at)));
    const { result, message } = await backUp();
    assert.deepEqual([result, done], ['Incomplete', ['save a:/var/lib/docker/volumes/db/_data']]);
    assert.match(message, /but not the path \/ of shop$/);
  });

  it('are incomplete without written data until that is accepted, but are not retried, and restore', async () => {
    seedClaim('nas', 'nfs.example');
    seedClaim('cache', SKEIN_DRIVER, { 'backup.skein.dev/skip': 'true' });
    const nfs = { nfs: { server: 'nas', path: '/x' } };
    seedDatabase(mounting(at('/srv/db'), at('/srv/files'), nfs, { emptyDir: {} }));
    const causes = () => unsavedProblems({ list: all } as unknown as World).map(({ cause }) => cause);
    const accept = (...items: string[]) =>
      h.client.patch(BACKUPSCHEDULES, '', 'main', 'merge', {
        metadata: { annotations: { 'backup.skein.dev/accepted': items.map((one) => `${one} of shop`).join('\n') } },
      });
    const { result, message } = await backUp();
    assert.deepEqual([result, schedule().status.backups[0].complete], ['Incomplete', false]);
    assert.match(message, /2 paths and 0 volumes, but not the NFS export nas:\/x of shop, the claim nas of shop$/);
    await h.clock.advance(120_000);
    assert.equal(taken.length, 1);
    assert.equal((await restore({ toNamespace: 'copy' }))().backup, taken[0]?.manifest.id);
    await accept('the NFS export nas:/x');
    assert.deepEqual(causes(), ['Its backups do not hold the claim nas of shop.']);
    await accept('the NFS export nas:/x', 'the claim nas', 'the path /srv/files');
    assert.deepEqual(causes(), []);
    await h.client.delete(STATEFULSETS, 'copy', 'db');
    done = [];
    assert.deepEqual([(await backUp()).result, done], ['Succeeded', ['save a:/srv/db']]);
  });

  it('read no path for a template alone, unless the last backup had it', async () => {
    seedDatabase(mounting(at('/srv/db')));
    await endPod();
    const { result, message } = await backUp();
    assert.match(message, /path \/srv\/db of shop: it was not saved, because no pod/);
    assert.deepEqual([result, done], ['Incomplete', []]);
    seedDatabase(mounting(at('/srv/db')));
    await backUp();
    await endPod();
    assert.deepEqual([(await backUp()).result, done], ['Succeeded', ['save a:/srv/db', 'save a:/srv/db']]);
  });

  it('are incomplete if the node of a path fails or refuses, but not for a path without data', async () => {
    seedDatabase(mounting(at('/srv/db')));
    const outcomes = [];
    for (pathFailure of [
      new BackupError('it is a socket', 'ERR_NO_DATA'),
      new BackupError('it is not a directory', 'ERR_PATH_REFUSED'),
      new Error('node a does not answer'),
    ]) {
      const { result, failures } = await backUp();
      outcomes.push(`${result} ${failures}`);
    }
    assert.deepEqual(outcomes, ['Succeeded 0', 'Incomplete 0', 'Incomplete 1']);
  });

  it('warn of a busy path beside a claim only if one pod writes to both', async () => {
    seedClaim('data');
    seedDatabase(mounting(at('/srv/files')));
    const reader = mounting(CLAIM, at('/srv/files'));
    Object.assign(reader.containers[0]!.volumeMounts[1]!, { readOnly: true });
    const warningsBeside = async (name: string, spec: Json) => {
      h.client.seed(PODS, { metadata: { namespace: 'shop', name }, spec: { ...spec, nodeName: 'a' } });
      notes = [false, true].map((wasBusy) => ({ wasBusy, hasMounts: false }));
      return (await backUp()).warnings;
    };
    assert.equal(await warningsBeside('reader', reader), undefined);
    assert.equal(await warningsBeside('writer', mounting(CLAIM, at('/srv/files/inner'))), 1);
  });

  it('are not passed over for an older one that has no warning only because it lacks the path', async () => {
    await backUp();
    seedDatabase(mounting(at('/srv/db')));
    notes = [{ wasBusy: true, hasMounts: true }];
    const { backup, warnings } = await backUp();
    assert.deepEqual([warnings, (await restore({}))().backup], [1, backup]);
  });

  it('replace and fill no path that a pod of another namespace uses', async () => {
    seedDatabase(mounting(at('/srv/db')));
    await backUp();
    await endPod();
    h.client.seed(PODS, {
      metadata: { namespace: 'wiki', name: 'web' },
      spec: { ...mounting(at('/srv/db/x')), nodeName: 'a' },
    });
    assert.match((await restore({}, true))().message, /path \/srv\/db on a: pod wiki\/web uses it too/);
    assert.match((await restore({}))().warnings.join(), /was not restored: a pod uses it/);
    assert.deepEqual(done, ['save a:/srv/db']);
  });

  it('give a copy claims in place of the paths, and load no path for it', async () => {
    seedDatabase(mounting(at('/srv/db'), at('/srv/db/wal')), INCLUDED);
    await backUp();
    const status = await restore({ toNamespace: 'copy' });
    const [{ name }] = status().claims;
    const { replicas, template } = all(STATEFULSETS).find(({ metadata }) => metadata.namespace === 'copy').spec;
    assert.deepEqual([replicas, done], [1, ['save a:/srv/db']]);
    assert.deepEqual(
      template.spec.volumes,
      ['v0', 'v1'].map((one) => ({ name: one, persistentVolumeClaim: { claimName: name } })),
    );
    assert.deepEqual(
      template.spec.containers[0].volumeMounts.map(({ subPath }: Json) => subPath),
      [undefined, 'wal'],
    );
  });

  it('fill a path in a plain restore only while no pod uses it', async () => {
    seedDatabase(mounting(at('/srv/db')), INCLUDED);
    await backUp();
    assert.match((await restore({}))().warnings.join(), /was not restored: a pod uses it/);
    await endPod();
    assert.equal((await restore({}))().message, '1 path and 0 of 0 volumes are restored');
    assert.deepEqual(done.slice(1), ['fill a:/srv/db']);
  });

  describe('of a whole cluster', () => {
    const state = () => [all(BACKUPRESTORES)[0].status.phase, all(STATEFULSETS)[0].spec.replicas, ...done];
    const problem = () => restoreProblems({ list: all } as unknown as World)[0] ?? assert.fail();
    beforeEach(async () => {
      h.client.seed(STATEFULSETS, { metadata: { namespace: 'shop', name: 'db' }, spec: { replicas: 0 } } as Json);
      const start = '{"spec":{"replicas":1}}';
      const status = {
        phase: 'RestoringVolumes',
        pendingPaths: [{ namespace: 'shop', node: 'c', path: '/srv/db', claim: 'path-db' }],
        held: [{ ...all(STATEFULSETS)[0].metadata, resource: 'statefulsets', start, paths: ['path-db'] }],
      };
      h.client.seed(BACKUPRESTORES, { metadata: { name: 'all' }, spec: { target: PLACE }, status } as Json);
      await h.clock.advance(30_000);
    });

    it('start a workload only when its machine has joined and its path is filled', async () => {
      assert.match(problem().cause, /path \/srv\/db on c: no machine of that name is ready/);
      pathFailure = new BackupError('it has files', 'ERR_PATH_REFUSED');
      h.client.seed(NODES, { metadata: { name: 'c' }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
      await h.clock.advance(30_000);
      assert.match(problem().cause, /on c: it has files/);
      assert.deepEqual(state(), ['RestoringVolumes', 0]);
      pathFailure = undefined;
      await h.clock.advance(30_000);
      assert.deepEqual(state(), ['Completed', 1, 'fill c:/srv/db']);
    });

    it('go on without a path that is skipped as the problem advises', async () => {
      const [, key = '', value] = /annotate backuprestore all (\S+)=(\w+)`/.exec(problem().remedy) ?? [];
      await h.client.patch(BACKUPRESTORES, '', 'all', 'merge', { metadata: { annotations: { [key]: value } } });
      await h.clock.advance(5_000);
      assert.deepEqual(state(), ['Completed', 1]);
    });
  });

  describe('with --replace', () => {
    const specs = () => [STATEFULSETS, DEPLOYMENTS, CRONJOBS].map((kind) => all(kind)[0].spec);
    const uids = () => all(PERSISTENTVOLUMECLAIMS).map(({ metadata }) => metadata.uid);
    beforeEach(async () => {
      seedClaim('data');
      seedDatabase(mounting(at('/srv/db'), CLAIM), INCLUDED);
      const metadata = { namespace: 'shop', name: 'other' };
      h.client.seed(DEPLOYMENTS, { metadata, spec: { replicas: 2, template: { spec: mounting() } } } as Json);
      h.client.seed(CRONJOBS, { metadata, spec: { suspend: false } } as Json);
      h.client.seed(CONFIGMAPS, { metadata });
      await backUp();
      await h.client.delete(CONFIGMAPS, 'shop', 'other');
      done = [];
    });

    it('touch the data only when the pods are gone, restore nothing else, and start what they stopped', async () => {
      seedClaim('newer');
      await endPod();
      seedDatabase(mounting(at('/srv/db'), CLAIM), INCLUDED, 'b');
      const [before, [old, newer]] = [specs(), uids()];
      const status = await restore({}, true);
      assert.deepEqual([status().message, done, uids()], ['waiting for pods to stop: db-0', [], [old, newer]]);
      const [set, deployment, cron] = specs();
      const policy = set.persistentVolumeClaimRetentionPolicy.whenScaled;
      assert.deepEqual([set.replicas, policy, deployment.replicas, cron.suspend], [0, 'Retain', 0, true]);
      assert.match((await restore({}, true))().message, /^the restore r0 is not finished/);
      await endPod();
      await h.clock.advance(5_000);
      assert.deepEqual([done, specs(), all(CONFIGMAPS)], [['replace b:/srv/db', 'replace a:data'], before, []]);
      assert.deepEqual(new Set(uids()), new Set([newer, status().claims[0].uid]));
      assert.notEqual(status().claims[0].uid, old);
      assert.deepEqual(status().warnings, ['claim newer is left as it is: the backup does not have its data']);
    });

    it('replace one path, and neither delete nor create a claim', async () => {
      const before = [specs(), uids()];
      await endPod();
      const { phase } = (await restore({ claim: taken[0]?.manifest.paths?.[0]?.claim }, true))();
      assert.deepEqual([phase, done, specs(), uids()], ['Completed', ['replace a:/srv/db'], ...before]);
    });

    it('stop only the users of one claim', async () => {
      await restore({ claim: 'data' }, true);
      assert.deepEqual(
        specs().map(({ replicas, suspend }) => replicas ?? suspend),
        [0, 2, false],
      );
    });

    it('keep the workloads and the claims if a path is refused', async () => {
      const before = [specs(), uids()];
      pathFailure = new BackupError('no room', 'ERR_PATH_REFUSED');
      await endPod();
      const { phase, message } = (await restore({}, true))();
      assert.deepEqual([phase, specs(), uids()], ['Failed', ...before]);
      assert.match(message, /^nothing was replaced: path \/srv\/db on a: no room; .* as a claim$/);
    });

    const deleteRestore = async () => {
      await h.client.delete(BACKUPRESTORES, '', 'r0');
      await h.clock.advance(5_000);
    };

    it('stop nothing, and replace no path, if the data of a claim is damaged', async () => {
      const before = [specs(), uids()];
      reading = () => Promise.reject(new BackupError('its checksum differs'));
      const { phase, message } = (await restore({}, true))();
      assert.deepEqual([phase, message], ['Failed', 'nothing was replaced: claim data: its checksum differs']);
      assert.deepEqual([specs(), uids(), done, staged.size], [...before, [], 0]);
      assert.deepEqual(all(BACKUPRESTORES)[0].metadata.finalizers ?? [], []);
    });

    it('refuse with the figures if the old data would not stay in the trash, unless the risk is accepted', async () => {
      const before = [specs(), uids()];
      room = { ...AMPLE, roomBytes: 500 * MIB, safeBytes: 380 * MIB, keepsOld: false };
      assert.match(
        (await restore({}, true))().message,
        /needs 400 MiB beside today's 450 MiB, but node a has room for 380 MiB. .*--allow-data-loss/,
      );
      assert.deepEqual([specs(), uids(), staged.size], [...before, 0]);
      await endPod();
      await restore({ claim: 'data' }, true, true);
      assert.deepEqual(done, ['replace a:data']);
    });

    it('erase the old data for room only after the backup has been read', async () => {
      room = { ...AMPLE, roomBytes: 100 * MIB, keepsOld: false };
      await endPod();
      const status = await restore({ claim: 'data' }, true, true);
      assert.deepEqual([status().message, done], ['waiting for node a to give up the data of claim data', ['verify']]);
      await h.client.delete(PERSISTENTVOLUMES, '', 'data');
      await h.clock.advance(5_000);
      assert.deepEqual(done, ['verify', 'purge a:data', 'load a']);
    });

    it('read the backup first where nothing can be staged, and mark the old volume for the trash', async () => {
      room = new Error('the pool does not answer');
      const [old] = uids();
      await endPod();
      const status = await restore({ claim: 'data' }, true, true);
      assert.deepEqual([done[0], all(PERSISTENTVOLUMES)[0].metadata.annotations[REPLACED]], ['verify', old]);
      assert.match(status().warnings.join(), /the room on node a is not known/);
    });

    it("let the scheduler place a claim whose pod cannot run at today's data, or whose pool has failed", async () => {
      room = new Error('the pool is read-only');
      assert.match((await restore({ claim: 'data' }, true))().message, /read-only.*--allow-data-loss/);
      await endPod();
      seedDatabase(mounting(CLAIM), {}, '');
      const status = await restore({ claim: 'data' }, true);
      assert.deepEqual([status().replaced.successors[0].way, done], ['later', ['verify']]);
    });

    it('start the workloads again if the staged data is gone when they have stopped', async () => {
      const before = [specs(), uids()];
      const status = await restore({}, true);
      staged.delete('a:data');
      await endPod();
      await h.clock.advance(5_000);
      assert.equal(status().message, 'nothing was replaced: claim data: its staged data is gone');
      assert.deepEqual([specs(), uids(), done, staged.size], [...before, [], 0]);
    });

    for (const step of ['staging', 'stopping']) {
      it(`leave the old data in service if they are deleted while ${step}`, async () => {
        const before = [specs(), uids()];
        if (step === 'staging') reading = (signal) => h.clock.sleep(3_600_000, signal);
        await restore({}, true);
        assert.ok(staged.size > 0);
        await deleteRestore();
        assert.deepEqual([specs(), uids(), done, staged.size, all(BACKUPRESTORES)], [...before, [], 0, []]);
      });
    }

    it('finish a swap that has begun, although they are deleted and the repository is gone', async () => {
      const before = specs();
      const hold = (finalizers: string[]) =>
        h.client.patch(PERSISTENTVOLUMECLAIMS, 'shop', 'data', 'merge', { metadata: { finalizers } });
      await hold(['example.com/slow']);
      await endPod();
      assert.match((await restore({}, true))().message, /^moving claims to the trash/);
      taken = [];
      await deleteRestore();
      await hold([]);
      await h.clock.advance(5_000);
      assert.deepEqual([done, specs(), all(BACKUPRESTORES)], [['replace a:/srv/db', 'replace a:data'], before, []]);
    });

    it('change nothing if the newest backup has a problem, or a pod without a workload uses the data', async () => {
      const before = [specs(), uids()];
      h.client.seed(PODS, { metadata: { namespace: 'shop', name: 'shell' }, spec: mounting(CLAIM) });
      assert.match((await restore({}, true))().message, /delete shell first$/);
      notes = [{ wasBusy: true, torn: 'no room', hasMounts: false }];
      await backUp();
      assert.match(
        (await restore({}, true))().message,
        /^nothing was replaced, because the newest backup has a problem/,
      );
      assert.deepEqual([specs(), uids()], before);
    });
  });
});
