/**
 * Histories in which the store cannot be sure of its objects, with two more invariants:
 *
 * | name | holds |
 * |---|---|
 * | `password` | a claim's volume was initialized with the password that its Secret has in the end |
 * | `salvage` | whatever a damaged store has lost, nothing that it kept is deleted |
 */
import type { KubeObject } from '../../../src/api/object.js';
import {
  DEPLOYMENTS,
  NAMESPACES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  SECRETS,
  STATEFULSETS,
} from '../../../src/api/resource.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { nodesOfVolume } from '../../../src/api/storage/claims.js';
import { uuid } from '../../../src/base/random.js';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { salvage } from '../../../src/store/backup/salvage.js';
import { fillSalvaged } from '../../../src/store/backup/salvaged-store.js';
import type { WholeClusterOptions } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { OUTAGES, passDays } from './faults.js';
import { settle, type DataHistory } from './history.js';
import { findAt, listAt } from './ledger.js';
import { manifestOf, WRITER } from './manifests.js';
import { World } from './world.js';

const NAMESPACE = 'shop';
const CLAIM_OF = { plain: 'files', stateful: 'data-db-0', owning: 'data-queue-0' };
type App = keyof typeof CLAIM_OF;
const APPS = Object.keys(CLAIM_OF) as App[];

/** As a chart does: it generates a password unless there is one. */
async function install(world: World, peer: SimPeer, app: App): Promise<void> {
  world.note(`install ${app} at ${peer.id}`);
  const secret = { metadata: { namespace: NAMESPACE, name: app }, data: { password: btoa(uuid(world.random)) } };
  const writer = { ...WRITER, envFrom: [{ secretRef: { name: app } }] };
  await world.ask(peer, async (client) => {
    if (!findAt(peer, NAMESPACES, '', NAMESPACE)) await client.create(NAMESPACES, { metadata: { name: NAMESPACE } });
    await client.create(SECRETS, secret);
    for (const [resource, object] of manifestOf(app, NAMESPACE, 0, writer)) await client.create(resource, object);
  });
}

const passwordAt = (peer: SimPeer, app: App) => findAt(peer, SECRETS, NAMESPACE, app)?.data?.['password'];
const volumeAt = (peer: SimPeer, app: App) =>
  findAt(peer, PERSISTENTVOLUMECLAIMS, NAMESPACE, CLAIM_OF[app])?.spec?.volumeName ?? '';

/** Returns how many claims had volumes with different passwords. */
async function installOnAllSides(world: World): Promise<number> {
  const { cluster, ledger, random } = world;
  /** By machine and volume. */
  const initialized = new Map<string, { app: App; password: string | undefined }>();
  cluster.sim.every(100, () => {
    for (const peer of cluster.serving) {
      for (const app of APPS) {
        const key = `${peer.id}/${volumeAt(peer, app)}`;
        if (!initialized.has(key) && cluster.machineOf(peer.id).volumes.contents.has(volumeAt(peer, app)))
          initialized.set(key, { app, password: passwordAt(peer, app) });
      }
    }
  });
  for (let rounds = 1 + random.int(2); rounds > 0; rounds--) {
    await world.pick(OUTAGES)?.[1](world, world.pick(ledger.voters) as SimPeer);
    await world.sleep(3_000);
    for (const peer of cluster.serving) {
      for (const app of APPS) if (random.int(3) > 0) await install(world, peer, app);
      await world.sleep(random.int(4_000));
    }
    await world.sleep(random.int(2) * 10_000);
  }
  await settle(world);
  const peer = ledger.members[0] as SimPeer;
  for (const app of APPS) {
    const volume = findAt(peer, PERSISTENTVOLUMES, '', volumeAt(peer, app));
    const first = volume && initialized.get(`${nodesOfVolume(volume).join()}/${volume.metadata.name}`);
    if (first && first.password !== passwordAt(peer, app))
      world.problem(`password: the volume of ${app} was initialized with another`);
  }
  return APPS.filter((app) =>
    [...initialized.values()].some((one) => one.app === app && one.password !== passwordAt(peer, app)),
  ).length;
}

/** Returns how many objects were lost. */
async function salvageTheOnlyPeer(world: World): Promise<number> {
  const { cluster, random } = world;
  const peer = world.ledger.members[0] as SimPeer;
  for (const app of APPS) await install(world, peer, app);
  await world.sleep(2_000 + random.int(8_000));
  const present = (): KubeObject[] =>
    [SECRETS, STATEFULSETS, DEPLOYMENTS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES]
      .flatMap((kind) => listAt<KubeObject>(peer, kind))
      .filter(({ metadata }) => !metadata.deletionTimestamp);
  const before = present();
  await cluster.losePower(peer);
  const [disk, policies] = [peer.disk.handle(), createKindPolicies(KindRegistry.load())];
  const found = await salvage(disk.scan('', '\uffff'), policies);
  const lost = found.records.filter(({ key }) => /\/shop\b|\/pvc-/.test(key) && random.int(3) === 0);
  const records = found.records.filter((one) => !lost.includes(one));
  world.note(`salvage without ${lost.map(({ key }) => key).join(' ')}`);
  await disk.setAside();
  await fillSalvaged(disk, { ...found, records }, policies, cluster.sim.clock.nowMs());
  await peer.start();
  await world.sleep(20_000);
  await passDays(world);
  await world.sleep(10_000);
  const [salvaged, left] = [
    records.map(({ value }) => value?.metadata.uid),
    present().map(({ metadata }) => metadata.uid),
  ];
  for (const { kind, metadata } of before)
    if (salvaged.includes(metadata.uid) && !left.includes(metadata.uid))
      world.problem(`salvage: ${kind} ${metadata.name} was intact, and is deleted`);
  return lost.length;
}

export async function runDoubtHistory(seed: number, onLog?: WholeClusterOptions['onLog']): Promise<DataHistory> {
  const peers = [1, 2, 1, 3, 2, 4][seed % 6] ?? 1;
  const world = await World.boot(seed, peers, onLog);
  const { sim } = world.cluster;
  const [outcome, run] = peers === 1 ? ['lost-in-salvage', salvageTheOnlyPeer] : ['rival-passwords', installOnAllSides];
  const count = await sim.until(run(world), 1_200_000, 'the history').finally(() => world.end());
  return {
    problems: [...world.problems.keys()],
    steps: world.steps,
    outcomes: { [outcome]: count },
    events: sim.clock.eventCount,
  };
}
