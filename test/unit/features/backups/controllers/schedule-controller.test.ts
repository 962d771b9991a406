import assert from 'node:assert/strict';
import { once } from 'node:events';
import { backupsIn, manifestTags, partTags, type ResticSnapshot } from '../../../../../src/api/backups/catalog.js';
import {
  BackupError,
  BACKUPSCHEDULES,
  type BackupSchedule,
  type BackupScheduleSpec,
} from '../../../../../src/api/backups/resources.js';
import { backupWarnings, healthOf } from '../../../../../src/api/backups/summary.js';
import type { KubeObject } from '../../../../../src/api/object.js';
import { EVENTS, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../../../../src/api/resource.js';
import { ANNOTATION, COPIES, NESTED_SUBVOLUMES, SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import type { BackupActions, OpenTarget, VolumeJob } from '../../../../../src/features/backups/controllers/actions.js';
import { backupControllers } from '../../../../../src/features/backups/controllers/controllers.js';
import type { Hook } from '../../../../../src/features/backups/controllers/hooks.js';
import { harness, type Harness } from '../../../control/controllers/harness.js';

const [MINUTE, HOUR] = [60_000, 3_600_000];

/** A repository in memory, whose operations can be made to fail. */
class FakeActions implements BackupActions {
  readonly clusterId = 'own';
  snapshots: ResticSnapshot[] | undefined;
  majority = true;
  readonly failing = new Set<string>();
  readonly done: string[] = [];
  readonly hooks: Hook[] = [];
  /** Runs while a volume is saved. */
  whileSaving: (job: VolumeJob, signal: AbortSignal) => Promise<unknown> = () => Promise.resolve();
  private serial = 0;

  constructor(private readonly h: Harness) {}

  hasMajority = () => this.majority;
  holdInstant = (_node: string, volumes: readonly string[]) =>
    this.act('hold', () => volumes.map((volume) => ({ volume, alias: `held-${volume}` })));
  staging = (): never => assert.fail('no restore here replaces data');
  movedBytes = (): number => 0;
  runHook = (hook: Hook) => this.act('hook', () => void this.hooks.push(hook));

  get states(): string[] {
    return backupsIn(this.snapshots ?? []).map(({ complete, manifest }) =>
      complete ? 'complete' : manifest ? 'incomplete' : 'parts',
    );
  }

  private async act<T>(what: string, work: () => T): Promise<T> {
    await Promise.resolve();
    if (this.failing.has(what)) throw new BackupError(`${what} failed`);
    this.done.push(what);
    return work();
  }

  open(_: unknown, signal: AbortSignal): Promise<OpenTarget> {
    const add = (tags: string[]) => void this.snapshots?.push({ id: String(++this.serial), tags });
    const objects = [PERSISTENTVOLUMES, PERSISTENTVOLUMECLAIMS].flatMap((kind) =>
      this.h.client.all<KubeObject>(kind).map((object) => ({ ...kind, object })),
    );
    const target: Partial<OpenTarget> = {
      list: () =>
        this.act('list', () => {
          if (!this.snapshots) throw new BackupError('none', 'ERR_NO_REPOSITORY');
          return backupsIn(this.snapshots);
        }),
      create: () => this.act('create', () => void (this.snapshots = [])),
      removeStaleLocks: () => this.act('unlock', () => undefined),
      capture: () =>
        this.act('capture', () => ({
          objects,
          commit: (manifest) => this.act('commit', () => add(manifestTags(manifest))),
        })),
      saveVolume: async (name, job, overdue) => {
        await this.whileSaving(job, AbortSignal.any([signal, overdue]));
        return this.act('volume', () => add(partTags(name)) ?? { snapshot: '', file: '', bytes: 0, sha256: '' });
      },
      forget: (ids) =>
        this.act('forget', () => void (this.snapshots = this.snapshots?.filter(({ id }) => !ids.includes(id)))),
      prune: () => this.act('prune', () => undefined),
      tryRestore: () => this.act('trial', () => ({ message: 'restored', problems: [] })),
    };
    return Promise.resolve(target as OpenTarget);
  }
}

async function untilInterrupted(signal: AbortSignal): Promise<void> {
  await once(signal, 'abort');
  throw new Error('interrupted');
}

describe('a backup schedule', () => {
  let h: Harness;
  let fake: FakeActions;
  const schedule = () => h.client.all(BACKUPSCHEDULES)[0] ?? assert.fail('no schedule');
  const status = () => schedule().status ?? {};
  const count = (what: string) => fake.done.filter((one) => one === what).length;
  const warnings = () => backupWarnings([schedule()], [], h.clock.nowMs()).join('\n');
  const reasons = () =>
    h.client
      .all(EVENTS)
      .filter(({ type }) => type === 'Warning')
      .map(({ reason }) => reason);

  async function start(more: Partial<BackupScheduleSpec> = {}, initial: BackupSchedule['status'] = {}): Promise<void> {
    const target = { url: 's3:host/bucket', secretName: 's' };
    const spec = { schedule: '@every 2h', trialSchedule: 'never', retention: { last: 1 }, target, ...more };
    const created = h.client.seed(BACKUPSCHEDULES, { metadata: { name: 'main' }, spec });
    await h.client.updateStatus(BACKUPSCHEDULES, { ...created, status: initial });
    await h.run(backupControllers(h, fake));
    await h.clock.advance(1_000);
  }

  function seedClaim(name: string, annotations = {}, namespace = 'ns'): void {
    const metadata = { namespace, name, annotations: { [ANNOTATION.bindCompleted]: 'yes', ...annotations } };
    h.client.seed(PERSISTENTVOLUMECLAIMS, { metadata, spec: { volumeName: name } });
    const spec = { claimRef: { namespace, name }, csi: { driver: SKEIN_DRIVER, volumeHandle: name } };
    h.client.seed(PERSISTENTVOLUMES, { metadata: { name, annotations: { [COPIES]: 'one' } }, spec });
  }

  function seedPod(namespace: string, name: string, command: string, ...claims: string[]): void {
    const volumes = claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } }));
    const metadata = { namespace, name, annotations: { 'backup.skein.dev/command': command } };
    h.client.seed(PODS, {
      metadata,
      spec: { nodeName: 'one', containers: [{ name: 'c' }], volumes },
      status: { phase: 'Running' },
    });
  }

  beforeEach(() => {
    h = harness();
    fake = new FakeActions(h);
    h.client.seed(NODES, { metadata: { name: 'one' }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
    seedClaim('data');
  });
  afterEach(() => h.stop());

  for (const fails of [false, true]) {
    it(`saves the claims of a pod ${fails ? 'one by one if it must, and warns' : 'from one instant after its command'}`, async () => {
      for (const name of ['other', 'wal']) seedClaim(name);
      seedPod('ns', 'db', '["true"]', 'data', 'wal');
      const saved: string[] = [];
      fake.whileSaving = ({ volume }) => Promise.resolve(saved.push(volume));
      if (fails) fake.failing.add('hold');
      await start();
      assert.deepEqual(saved, fails ? ['data', 'wal', 'other'] : ['held-data', 'held-wal', 'other']);
      assert.deepEqual(
        fake.done.filter((one) => one.startsWith('ho')),
        fails ? ['hook'] : ['hook', 'hold'],
      );
      assert.equal(reasons().includes('BackupWarning'), fails);
    });
  }

  it('backs up at once and then by schedule, tries a restore by its own, and removes what has expired', async () => {
    await start({ trialSchedule: '@every 5h' });
    assert.deepEqual([count('commit'), count('trial')], [1, 1]);
    await h.clock.advance(5 * HOUR);
    assert.deepEqual([count('commit'), count('trial'), count('prune'), fake.states], [3, 2, 2, ['complete']]);
    assert.equal(status().lastGoodBackup, status().backups?.[0]?.id);
    assert.equal(warnings(), '');
  });

  it('retries three times after a failure, with an Event, and keeps the last good backup', async () => {
    await start();
    const { lastGoodBackup } = status();
    fake.failing.add('commit');
    await h.clock.advance(3 * HOUR);
    assert.deepEqual(
      [status().lastRun?.failures, status().lastGoodBackup, fake.states],
      [4, lastGoodBackup, ['complete']],
    );
    assert.ok(reasons().includes('BackupFailed'));
    assert.match(warnings(), /the last backup failed: commit failed/);
  });

  it('keeps the last complete backup however many are incomplete', async () => {
    await start();
    fake.failing.add('volume');
    await h.clock.advance(9 * HOUR);
    assert.deepEqual(fake.states, ['incomplete', 'complete']);
    assert.match(warnings(), /incomplete: claim ns\/data: volume failed/);
  });

  it('without a majority makes only incomplete backups, and removes nothing', async () => {
    await start();
    fake.majority = false;
    await h.clock.advance(2 * HOUR + 5 * MINUTE);
    assert.deepEqual([fake.states, count('forget'), count('prune')], [['incomplete', 'incomplete', 'complete'], 0, 0]);
  });

  it('waits for a majority that has just returned, as after a forced removal, but not for long', async () => {
    h.majority.set(false);
    await start();
    await h.clock.advance(3_000);
    h.majority.set(true);
    await h.clock.advance(1_000);
    assert.deepEqual([status().lastRun?.result, reasons()], ['Succeeded', []]);
    h.majority.set(false);
    await h.clock.advance(2 * HOUR + 20_000);
    assert.equal(status().lastRun?.result, 'Incomplete');
  });

  it('creates a repository only with a majority, only where the target says there is none, and only once', async () => {
    fake.majority = false;
    await start();
    fake.majority = true;
    fake.failing.add('list');
    await h.clock.advance(2 * MINUTE);
    assert.equal(count('create'), 0);
    fake.failing.clear();
    await h.clock.advance(10 * MINUTE);
    fake.snapshots = undefined;
    await h.clock.advance(2 * HOUR);
    assert.equal(count('create'), 1);
    assert.match(warnings(), /the repository has disappeared/);
  });

  it('counts a run that another agent left as interrupted, and repeats it', async () => {
    await start({}, { lastRun: { startTime: new Date(h.clock.nowMs()).toISOString(), result: 'Running' } });
    assert.match(warnings(), /it was interrupted/);
    await h.clock.advance(MINUTE);
    assert.equal(status().lastRun?.result, 'Succeeded');
  });

  it('keeps a backup good when the repository is locked against pruning, and prunes later', async () => {
    await start();
    fake.failing.add('forget');
    await h.clock.advance(2 * HOUR);
    assert.equal(status().lastRun?.result, 'Succeeded');
    assert.match(warnings(), /old backups were not removed/);
    fake.failing.clear();
    await h.clock.advance(2 * HOUR);
    assert.deepEqual([fake.states, warnings()], [['complete'], '']);
  });

  it('fails the trial restore when a part is missing', async () => {
    await start({ trialSchedule: '@every 1h' });
    fake.snapshots?.shift();
    await h.clock.advance(HOUR);
    assert.ok(reasons().includes('TrialRestoreFailed'));
    assert.match(warnings(), /trial restore failed: the backup is missing/);
  });

  it("runs a pod's command once, only for claims that it mounts, and skips claims that say so", async () => {
    seedClaim('more');
    seedClaim('cache', { 'backup.skein.dev/skip': 'true' });
    seedPod('ns', 'db', '["dump", "a b"]', 'data', 'more');
    seedPod('ns', 'cached', '["never"]', 'cache');
    seedPod('other', 'namesake', '["never"]', 'data');
    await start();
    assert.deepEqual(fake.hooks, [
      { node: 'one', namespace: 'ns', pod: 'db', container: 'c', command: ['dump', 'a b'], timeoutMs: 600_000 },
    ]);
    assert.deepEqual(fake.done.slice(fake.done.indexOf('capture') + 1, -2), ['hook', 'hold', 'volume', 'volume']);
  });

  it('says which claims the last good backup skipped, until another one holds them', async () => {
    seedClaim('cache', { 'backup.skein.dev/skip': 'true' });
    await start();
    const skipped = () => healthOf(schedule()).lastGoodSkipped?.claims;
    const annotations = { 'backup.skein.dev/skip': null };
    await h.client.patch(PERSISTENTVOLUMECLAIMS, 'ns', 'cache', 'merge', { metadata: { annotations } });
    fake.failing.add('volume');
    await h.clock.advance(2 * HOUR + MINUTE);
    assert.deepEqual([status().lastRun?.result, skipped()], ['Incomplete', ['ns/cache']]);
    fake.failing.clear();
    await h.clock.advance(2 * HOUR);
    assert.deepEqual([status().lastRun?.result, skipped()], ['Succeeded', []]);
  });

  it('saves the volume of a pod whose command is malformed, with a warning', async () => {
    seedPod('ns', 'db', 'dump', 'data');
    await start();
    assert.deepEqual([count('volume'), fake.states, status().lastRun?.warnings], [1, ['complete'], 1]);
    assert.match(warnings(), /with warnings: claim ns\/data: .* must be a JSON array/);
  });

  it('warns that the archive of a volume with nested subvolumes is incomplete', async () => {
    const claim = await h.client.get(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
    const nested = { ...claim, status: { phase: 'Bound', conditions: [{ type: NESTED_SUBVOLUMES, status: 'True' }] } };
    await h.client.updateStatus<KubeObject>(PERSISTENTVOLUMECLAIMS, nested);
    await start();
    assert.match(warnings(), /with warnings: claim ns\/data: its archive is incomplete/);
  });

  it("goes on as usual while one namespace's command fails, and keeps that namespace's last good backup", async () => {
    seedPod('ns', 'db', '["dump"]', 'data');
    await start({ trialSchedule: '@every 5h' });
    const first = status().lastGoodBackup;
    const kept = () => status().backups?.map(({ id }) => id);
    fake.failing.add('hook');
    await h.clock.advance(9 * HOUR);
    const { lastRun, lastTrial, lastGoodBackup } = status();
    assert.deepEqual([count('commit'), lastRun?.failures, lastGoodBackup], [5, 0, lastRun?.backup]);
    assert.deepEqual([lastTrial?.result, lastTrial?.backup === first], ['Succeeded', false]);
    assert.deepEqual([kept(), new Set(reasons())], [[lastGoodBackup, first], new Set(['BackupWarning'])]);
    fake.failing.clear();
    await h.clock.advance(2 * HOUR);
    assert.deepEqual([kept(), warnings()], [[status().lastGoodBackup], '']);
  });

  it('is complete when a claim is deleted while it is saved', async () => {
    fake.whileSaving = async () => {
      await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
      throw new BackupError('the node does not have the volume');
    };
    await start();
    assert.deepEqual(fake.states, ['complete']);
    assert.match(warnings(), /claim ns\/data: it was deleted/);
  });

  it("saves other namespaces before its deadline when one namespace's volumes never end", async () => {
    seedClaim('more');
    seedClaim('small', {}, 'other');
    fake.whileSaving = async ({ namespace }, signal) => namespace === 'ns' && untilInterrupted(signal);
    await start({ schedule: '@every 24h' });
    await h.clock.advance(12 * HOUR);
    assert.deepEqual([count('volume'), backupsIn(fake.snapshots ?? []).map(({ affected }) => affected)], [1, [['ns']]]);
    assert.match(warnings(), /claim ns\/more: the namespace has used its 12 hours/);
  });

  it('saves a volume for days over a slow link', async () => {
    const bytesPerMs = 125;
    fake.movedBytes = () => h.clock.monotonicMs() * bytesPerMs;
    fake.whileSaving = (_, signal) => h.clock.sleep(50 * HOUR, signal);
    await start({ schedule: '@every 100h' });
    await h.clock.advance(50 * HOUR);
    assert.deepEqual([fake.states, warnings()], [['complete'], '']);
  });

  it('interrupts its run when it is deleted', async () => {
    const signals: AbortSignal[] = [];
    fake.whileSaving = (_, signal) => (signals.push(signal), untilInterrupted(signal));
    await start();
    await h.client.delete(BACKUPSCHEDULES, '', 'main');
    await h.clock.advance(MINUTE);
    assert.deepEqual([signals.map(({ aborted }) => aborted), count('commit')], [[true], 0]);
  });

  it('does nothing while it is suspended or invalid, and says so', async () => {
    await start({ suspend: true });
    assert.match(warnings(), /it is suspended/);
    await h.client.patch(BACKUPSCHEDULES, '', 'main', 'merge', { spec: { suspend: false, schedule: '0 0 30 2 *' } });
    await h.clock.advance(HOUR);
    assert.match(warnings(), /names no day/);
    assert.deepEqual(fake.done, []);
  });
});
