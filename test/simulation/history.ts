/** One seeded history: a cluster, clients, a stream of faults, then everything is mended and checked. */
import type { Random } from '../../src/base/random.js';
import { seededRandom } from '../../src/base/random.js';
import { FRAME_RANGE } from '../../src/store/replication/frame-log.js';
import { SimCluster, type SimClusterOptions, type SimPeer } from '../simulator/sim-cluster.js';
import { Absences } from './absences.js';
import { checkConvergence, checkOperations, checkOrder, dump, Observer } from './checks.js';
import { Clients, drawMix } from './clients.js';
import { JOINING, SPLITTING, strike, WHOLE, type Fault, type FaultContext } from './faults.js';
import { sizeOf } from './history-shape.js';
import { Outages } from './outages.js';
import { Removals } from './removals.js';
import { checkSessions } from './session-guarantees.js';
import { topologyOf } from './topologies.js';
import type { Trait } from './trait.js';
import { Upgrades } from './upgrades.js';

export interface HistoryResult {
  readonly seed: number;
  readonly peers: number;
  readonly whole: boolean;
  readonly problems: readonly string[];
  readonly operations: number;
  readonly acknowledged: number;
  readonly faults: readonly string[];
  /** Virtual time from the last repair until all peers were identical. */
  readonly convergedMs: number;
  readonly events: number;
  readonly digest: string;
}

/** How long after the last repair all peers must be identical, in virtual milliseconds. */
export const CONVERGENCE_MS = 5_000;
/** … where messages are lost all the time: each that belongs to a synchronisation costs two seconds, and there may be two. */
const LOSSY_CONVERGENCE_MS = 10_000;

/**
 * Every eighth history each has the faults of upgrades, and of removals, too; every 128th has absences of weeks, and every 256th
 * each outages of up to minutes, and partitions that regroup for weeks. Every 64th has only hiccups.
 */
function traitOf(seed: number): TraitName {
  if (lacksMemory(seed)) return seed % 256 === 22 ? 'absences' : 'wandering';
  if (seed % 128 === 38) return 'absences';
  if (seed % 256 === 102) return 'wandering';
  if (seed % 256 === 70) return 'outages';
  if (seed % 64 === 3) return 'hiccups';
  return ({ 5: 'upgrades', 7: 'removals' } as const)[seed % 8] ?? 'none';
}
/** Every 128th history has such absences or partitions with no memory to keep tombstones past their retention. */
const lacksMemory = (seed: number) => seed % 128 === 22;

export type TraitName = 'none' | 'upgrades' | 'removals' | 'absences' | 'wandering' | 'outages' | 'hiccups';

/** Most faults last a second or two, so only a shorter hold than the default lets both sides write and then merge. */
const SHORT_HOLDS_MS = [0, 0, 100];

/** What of a history is otherwise, to see that its checks notice. */
export type Breakage = Partial<Omit<SimClusterOptions, 'seed' | 'peers' | 'onLog'>> & {
  readonly whole?: boolean;
  readonly trait?: TraitName;
  /** Reads do not ask the sequencer how far it is. */
  readonly staleReads?: boolean;
};

function clusterFor(
  seed: number,
  random: Random,
  trait: TraitName,
  breakage: Breakage,
  onLog?: SimClusterOptions['onLog'],
) {
  const { peers, rounds } = sizeOf(seed, random);
  const topology = breakage.whole === undefined && breakage.trait === undefined ? topologyOf(seed) : undefined;
  const whole =
    breakage.whole ?? (trait === 'hiccups' || (random.int(3) === 0 && !topology?.splits && trait !== 'outages'));
  const holdMs = whole || trait === 'outages' ? undefined : SHORT_HOLDS_MS[seed % SHORT_HOLDS_MS.length];
  const link = {
    ...(random.int(5) === 0 ? { lossChance: 0.003, breakChance: 0.0005 } : {}),
    ...(random.int(5) === 0 ? { duplicateChance: 0.02 } : {}),
    ...(random.int(5) === 0 ? { overtakeChance: 0.02 } : {}),
  };
  const { whole: _, staleReads: __, trait: ___, ...others } = breakage;
  const cluster = new SimCluster({
    seed,
    peers,
    ...(onLog ? { onLog } : {}),
    ...(whole ? {} : { link }),
    // Every fourth one squashes documents whenever they are written.
    ...(random.int(4) === 0 ? { documentLimits: { changes: 0, bytes: 0 } } : {}),
    // Now and then each peer works on its documents by itself.
    shareDocuments: random.int(20) !== 0,
    ...topology?.options,
    settings: {
      ...(random.int(3) === 0 ? { logFrames: 8, logBytes: 4096, syncChunkBytes: 2048 } : {}),
      ...(holdMs === undefined ? {} : { holdMs }),
      // Every fourth one compresses its log and the objects' changes at once.
      ...(seed % 4 === 0 ? { residentBytes: 0 } : {}),
      ...(lacksMemory(seed) ? { tombstoneBytes: () => 0 } : {}),
      ...topology?.options.settings,
    },
    disk: { tears: (key) => key.startsWith(FRAME_RANGE[0]) },
    ...others,
  });
  topology?.arrange(cluster, random);
  return { cluster, rounds, whole, link, topology };
}

export async function runHistory(
  seed: number,
  onLog?: SimClusterOptions['onLog'],
  breakage: Breakage = {},
): Promise<HistoryResult> {
  const random = seededRandom(seed * 7919 + 17);
  const { trait: name = traitOf(seed) } = breakage;
  // eslint-disable-next-line prefer-const -- the cluster logs before there is one
  let trait: Trait | undefined;
  const listen: SimClusterOptions['onLog'] = (ms, peer, level, message, fields) => {
    trait?.onLog?.(peer, message);
    onLog?.(ms, peer, level, message, fields);
  };
  const { cluster, rounds, whole, link, topology } = clusterFor(
    seed,
    random,
    name,
    breakage,
    name === 'none' ? onLog : listen,
  );
  const peers = cluster.peers.length;
  const faults: string[] = whole ? [] : Object.keys(link);
  if (topology) faults.push(topology.name);
  const note = (what: string) => {
    faults.push(what);
    onLog?.(cluster.clock.monotonicMs(), '*', 'fault', what);
  };
  await cluster.found();
  const observer = new Observer(cluster);
  const clients = new Clients(cluster, random, 220, breakage.staleReads, drawMix(random));
  await cluster.until(clients.prepare(cluster.peers[0] as SimPeer));
  if (name === 'upgrades') trait = new Upgrades(cluster, note, random.int(3) > 0);
  else if (name === 'removals') trait = new Removals(cluster, clients);
  else if (name === 'absences' || name === 'wandering') trait = new Absences(cluster, clients, name === 'wandering');
  else if (name !== 'none') trait = new Outages(cluster, clients, whole);
  const members = () => trait?.members?.() ?? cluster.peers;
  // A client whose request is held sends no other, and some must be left to write on the other side.
  clients.start(trait instanceof Outages ? 6 : 3);
  if (whole) observer.wander(random);
  const faultsDone = whole
    ? disturbWhole({ cluster, random, note }, rounds, [
        ...(name === 'hiccups' ? [] : WHOLE),
        ...(trait?.wholeFaults ?? []),
      ])
    : disturb(cluster, random, note, rounds, [...SPLITTING, ...JOINING, ...(trait?.faults ?? [])]);
  await cluster.until(faultsDone, name === 'outages' || name === 'wandering' ? 600_000 : 120_000, 'the faults');
  clients.stop();
  const fromMs = cluster.clock.monotonicMs();
  trait?.beforeMending();
  await mend(cluster, note);
  const problems: string[] = [];
  const limitMs = !whole && 'lossChance' in link ? LOSSY_CONVERGENCE_MS : CONVERGENCE_MS;
  try {
    const isDone = () => clients.idle && cluster.isSettled(members()) && (trait?.isDone() ?? true);
    await cluster.clock.run(isDone, { limitMs });
  } catch {
    problems.push(
      `not settled ${limitMs} ms after the last repair: ${describe(cluster)} clients ${clients.idle ? 'idle' : 'busy'}`,
    );
  }
  const convergedMs = cluster.clock.monotonicMs() - fromMs;
  if (problems.length === 0) {
    trait?.finish();
    problems.push(...checkConvergence(cluster));
    problems.push(...checkOperations(clients.operations, cluster.peers[0] as SimPeer, whole));
    problems.push(...checkOrder(clients.operations, cluster.peers[0] as SimPeer, whole));
    problems.push(...checkSessions(clients.operations));
    problems.push(...observer.checkWatches(whole));
  }
  problems.push(...observer.problems, ...(trait?.problems ?? []));
  const acknowledged = clients.operations.filter(({ code }) => code > 0 && code < 300).length;
  const digest = problems.length === 0 ? dump(cluster.peers[0] as SimPeer) : '';
  for (const peer of cluster.peers) peer.crash();
  return {
    seed,
    peers,
    whole,
    problems,
    operations: clients.operations.length,
    acknowledged,
    faults,
    convergedMs,
    events: cluster.clock.eventCount,
    digest,
  };
}

const describe = (cluster: SimCluster): string =>
  cluster.peers
    .map(({ id, life, failed }) => {
      if (!life) return `${id}: down`;
      const { view, currentMode, position, leader } = life.replica;
      const where = `${position.applied.revision}/${position.head.revision}@${position.head.epoch.n}`;
      return `${id}: ${currentMode}${failed ? ' FAILED' : ''} leader ${leader} ${where} promised ${position.promised.n}/${position.promised.leader} voters ${view?.voters.join('') ?? '-'} of ${view?.members.join('') ?? '-'}`;
    })
    .join('; ');

export type Note = (what: string) => void;

/** Mostly the next fault comes before anybody has noticed; at times there is time to go on without those who are gone. */
const pauseMs = (random: Random): number => (random.int(3) === 0 ? 1_000 + random.int(1_500) : 50 + random.int(500));

/** Faults that never split the cluster, one at a time. */
async function disturbWhole(context: FaultContext, rounds: number, faults: readonly Fault[]): Promise<void> {
  const { cluster, random } = context;
  const isCalm = () => cluster.isWhole() && cluster.isMeshed() && cluster.peers.every(({ disk }) => !disk.isFull);
  for (let round = 0; round < rounds; round++) {
    await cluster.clock.sleep(pauseMs(random));
    await strike(context, faults);
    while (!isCalm()) await cluster.clock.sleep(50);
  }
}

/** Anything may happen to anybody. */
export async function disturb(
  cluster: SimCluster,
  random: Random,
  note: Note,
  rounds = 4 + random.int(4),
  faults: readonly Fault[] = SPLITTING,
): Promise<void> {
  await cluster.clock.sleep(50 + random.int(250));
  for (let round = 0; round < rounds; round++) {
    await strike({ cluster, random, note }, round === 0 ? faults.filter(({ mends }) => !mends) : faults);
    await cluster.clock.sleep(pauseMs(random));
  }
}

export async function mend(cluster: SimCluster, note: Note): Promise<void> {
  note('mend');
  cluster.network.heal();
  for (const peer of cluster.peers) {
    cluster.network.slow(peer.id, 0);
    peer.disk.free();
    if (peer.failed) peer.crash();
    if (!peer.isUp) await cluster.until(peer.start());
  }
}
