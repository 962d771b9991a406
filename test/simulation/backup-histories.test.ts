/**
 * "A complete backup restores", over random histories of claims, machines, failing steps and retention. The controllers
 * and both restore plans are the real ones. `SEED=N` replays one history; SKEIN_FUZZ_SCALE multiplies their number, and
 * SKEIN_PROPERTY_SEED chooses others. The files inside volumes are in test/contract/volumes/archives.test.ts.
 */
import assert from 'node:assert/strict';
import { NewMachines } from '../../src/admin/offline/new-machines.js';
import { backupsIn } from '../../src/api/backups/catalog.js';
import { BACKUP_ANNOTATION, BACKUPSCHEDULES } from '../../src/api/backups/resources.js';
import { keyOf } from '../../src/api/object.js';
import { PERSISTENTVOLUMECLAIMS } from '../../src/api/resource.js';
import { silentLogger } from '../../src/base/log.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { backupControllers } from '../../src/features/backups/controllers/controllers.js';
import { planNamespace } from '../../src/api/backups/namespace-plan.js';
import { harness } from '../unit/control/controllers/harness.js';
import { BackupWorld, keyOfClaim, NAMESPACE_NAMES, type Claim } from './backup-world.js';

const ROUNDS = 25;
const HISTORIES = 20 * Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const FIRST = 100_000 * Number(process.env['SKEIN_PROPERTY_SEED'] ?? 0);

const pick = <T>(random: Random, from: Iterable<T>): T | undefined => [...from][random.int([...from].length)];

/** One thing that users, machines or the target do between two backups. */
function change(world: BackupWorld, random: Random, serial: string): void {
  const { claims, nodes, failing } = world;
  const [claim, node = ''] = [pick(random, claims.values()), pick(random, nodes.keys())];
  const isWritable = claim !== undefined && nodes.get(claim.writer) === true;
  const create = () => {
    const [namespace = '', name] = [pick(random, NAMESPACE_NAMES), `c${random.int(3)}`];
    const copies = new Map([...nodes.keys()].filter((one) => one !== node && random.int(3) > 0).map((one) => [one, 1]));
    const flags = { isUsed: true, isTerminating: false, isLost: false, isSkipped: false, hasFailingCommand: false };
    const created: Claim = { namespace, name, volume: `v${serial}`, writer: node, copies, version: 1, ...flags };
    if (!claims.has(keyOfClaim(created))) claims.set(keyOfClaim(created), created);
  };
  const write = (one: Claim, isUsed: boolean) => {
    [one.isUsed, one.version] = [isUsed, one.version + 1];
    for (const home of one.copies.keys()) if (nodes.get(home) && random.int(4) > 0) one.copies.set(home, one.version);
  };
  const changes = [
    create,
    create,
    () => isWritable && write(claim, true),
    () => isWritable && write(claim, false),
    () => isWritable && write(claim, false),
    () => claim && (claim.isTerminating = true),
    () => claim && claims.delete(keyOfClaim(claim)),
    () => claim && random.int(2) === 0 && (claim.isLost = true),
    () => claim && (claim.isSkipped = !claim.isSkipped),
    () => claim && (claim.hasFailingCommand = !claim.hasFailingCommand),
    () => nodes.set(node, false),
    () => nodes.forEach((_, name) => nodes.set(name, true)),
    () => nodes.forEach((_, name) => nodes.set(name, true)),
    () => nodes.delete(node) && nodes.set(`n${serial}`, true),
    () => claim && failing.add(claim.volume),
    () => failing.add(pick(random, ['list', 'capture', 'commit', 'manifest', 'forget', 'prune']) ?? ''),
  ];
  pick(random, changes)?.();
}

const hasData = ({ isLost, isSkipped }: Claim) => !isLost && !isSkipped;

/** Whether a ready node has the data that the claim's next pod would get. */
function isReachable({ nodes }: BackupWorld, { writer, copies, isUsed, version }: Claim): boolean {
  const fits = (count: number) => !nodes.has(writer) || (!isUsed && count === version);
  return nodes.get(writer) === true || [...copies].some(([node, count]) => nodes.get(node) === true && fits(count));
}

/** Restores the newest backup as a cluster and by namespace, and compares that with the world. */
function checkRestores(world: BackupWorld): void {
  const { manifest, objects } = world.committed.at(-1) ?? assert.fail('nothing was committed');
  const machines = new NewMachines(objects, manifest, 'restore', () => 'new');
  const cluster = objects
    .filter(({ resource }) => resource === PERSISTENTVOLUMECLAIMS.resource)
    .flatMap((one) => machines.rewrite(one) ?? []);
  for (const claim of world.claims.values()) {
    const { namespace, name, volume, version } = claim;
    const key = keyOfClaim(claim);
    const problems = manifest.problems.filter((one) => one.namespace === namespace && one.claim === name);
    const says = (text: string) => problems.some(({ message }) => message.includes(text));
    if (claim.isLost) assert.ok(says('lost'), `${key} is Lost, and the backup does not say so`);
    if (!hasData(claim) || (claim.isTerminating && !claim.isUsed && says('was deleted'))) continue;
    const parts = [
      machines.claims.find((one) => one.namespace === namespace && one.name === name)?.part,
      planNamespace(objects, manifest, 'restore', { namespace }).objects.find(({ object }) => keyOf(object) === key)
        ?.volume,
    ];
    for (const part of parts) {
      assert.ok(
        part && world.snapshots.some(({ id }) => id === part.snapshot),
        `a complete backup does not restore ${key}`,
      );
      const content = world.contents.get(part.snapshot) ?? '';
      const isOutdated = says('may lack') && !world.nodes.has(claim.writer) && content.startsWith(`${volume}@`);
      if (!isOutdated) assert.equal(content, `${volume}@${version}`, `a complete backup has old data of ${key}`);
    }
    const restored = cluster.find((one) => keyOf(one) === key);
    assert.ok(restored && !restored.metadata.deletionTimestamp, `${key} is restored as deleted`);
  }
}

/** By claim, the newest backup in the repository that has its data. */
function lastBackupsIn(world: BackupWorld): Map<string, string> {
  const present = new Set(backupsIn(world.snapshots).map(({ id }) => id));
  const kept = world.committed.filter(({ manifest }) => present.has(manifest.id));
  return new Map(
    kept.flatMap(({ manifest }) => manifest.volumes.map((one) => [`${one.namespace}/${one.claim}`, manifest.id])),
  );
}

async function runHistory(seed: number, seen: Map<string, number>): Promise<void> {
  const [random, h] = [seededRandom(seed), harness(seed)];
  const world = new BackupWorld(h);
  const explained = new Set<unknown>();
  const log = {
    ...silentLogger,
    info: (_: string, fields?: Record<string, unknown>) => {
      if (fields?.['reason']) explained.add(fields['backup']);
    },
  };
  for (const name of ['n0', 'n1', 'n2']) world.nodes.set(name, true);
  const retention = { last: random.int(3), hourly: random.int(2) };
  const spec = { schedule: '@daily', suspend: true, retention, target: { url: 's3:host/bucket', secretName: 's' } };
  h.client.seed(BACKUPSCHEDULES, { metadata: { name: 'main' }, spec });
  await h.run(backupControllers({ ...h, log }, world));
  try {
    for (let round = 0; round < ROUNDS; round++) {
      if (random.int(2) === 0) world.failing.clear();
      for (let count = 1 + random.int(3); count > 0; count--) change(world, random, `${round}-${count}`);
      const partition = random.int(10);
      h.majority.set(partition !== 0);
      if (partition === 1) h.majority.loseUnnoticed();
      await world.publish();
      const [before, { removals }, last] = [backupsIn(world.snapshots), world, lastBackupsIn(world)];
      const annotations = { [BACKUP_ANNOTATION.run]: String(round) };
      await h.client.patch(BACKUPSCHEDULES, '', 'main', 'merge', { metadata: { annotations } });
      await h.clock.advance(random.int(5) === 0 ? 1_200_000 : 2_000);

      const { result = '', request, message } = h.client.all(BACKUPSCHEDULES)[0]?.status?.lastRun ?? {};
      assert.equal(request, String(round));
      seen.set(result, (seen.get(result) ?? 0) + 1);
      if (result === 'Succeeded') checkRestores(world);
      if (partition <= 1)
        assert.deepEqual([result === 'Succeeded', world.removals], [false, removals], 'a minority acted');
      const isPossible = [...world.claims.values()].filter(hasData).every((claim) => isReachable(world, claim));
      if (partition > 1 && world.failing.size === 0 && isPossible)
        assert.equal(result, 'Succeeded', `all data is there, but ${message}`);
      const [after, lastNow] = [new Set(backupsIn(world.snapshots).map(({ id }) => id)), lastBackupsIn(world)];
      for (const [key, id] of last)
        if (world.claims.has(key)) assert.ok((lastNow.get(key) ?? '') >= id, `the last backup with ${key} was removed`);
      for (const { id } of before) assert.ok(after.has(id) || explained.has(id), `${id} was removed without a reason`);
      seen.set('removed', (seen.get('removed') ?? 0) + before.filter(({ id }) => !after.has(id)).length);
    }
  } finally {
    await h.stop();
  }
}

describe('histories of backups', () => {
  it('restore every claim from a complete backup, and never lose the last backup of a claim', async function () {
    this.timeout(HISTORIES * 10_000);
    const only = process.env['SEED'];
    const seen = new Map<string, number>();
    for (const seed of only ? [Number(only)] : Array.from({ length: HISTORIES }, (_, at) => FIRST + at)) {
      await runHistory(seed, seen).catch((cause: Error) => {
        throw new Error(`SEED=${seed}: ${cause.message}`, { cause });
      });
    }
    for (const what of only ? [] : ['Succeeded', 'Incomplete', 'Failed', 'removed'])
      assert.ok((seen.get(what) ?? 0) > HISTORIES, `too few were ${what}: ${JSON.stringify([...seen])}`);
  });
});
