/**
 * A machine on which the real replication code runs over a simulated disk, transport and API connection. Its container
 * and its guard outlive the agent, as the real ones do. A clone is a second machine of the same name.
 */
import { serviceUnavailable, timeout } from '../../src/api/errors.js';
import { CONFIGMAPS, NODES, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import type { Cancel, Clock } from '../../src/base/clock.js';
import type { Logger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import type { Random } from '../../src/base/random.js';
import type { Client } from '../../src/client/client.js';
import { UnreachableError } from '../../src/client/http-connection.js';
import { Informer } from '../../src/client/informer.js';
import { LocalPoints } from '../../src/volumes/points/local-points.js';
import { PointCopies, type PointCopiesDeps } from '../../src/volumes/points/point-copies.js';
import { Rewinder } from '../../src/volumes/points/rewinder.js';
import type { ReplicaDisk } from '../../src/volumes/replicated/replica-disk.js';
import { PoolError } from '../../src/volumes/pool/volume-pool.js';
import { createReplication, hasItself, type Replication } from '../../src/volumes/replicated/replication.js';
import type { SnapshotNumber } from '../../src/volumes/replicated/snapshot-number.js';
import { CopyTransport, transferHandlers } from '../../src/volumes/replicated/transfer.js';
import type { NodeHandlers } from '../../src/client/node-calls/calls.js';
import type { MemoryClient } from './memory-client.js';
import type { PeerClock, SimClock } from './sim-clock.js';
import { SimIntegrity } from './sim-integrity.js';
import { JOURNAL_TICK_MS, SimJournal } from './sim-journal.js';
import { SimNodeCalls } from './sim-node-calls.js';
import { simPointDisk } from './sim-point-disk.js';
import { memoryReceipts } from './sim-receipts.js';
import { simReplicaPool } from './sim-replica-pool.js';
import { DiskImage, includes, SimSnapshotDisk, sizeOfStream, written, type Content } from './sim-snapshot-disk.js';

export const SIM_VOLUME = 'data';

/** The rest of the cluster, as a machine meets it. */
export interface VolumeWorld {
  readonly clock: SimClock;
  readonly random: Random;
  readonly api: MemoryClient;
  readonly machines: readonly VolumeMachine[];
  /** The pod writes nothing. */
  readonly isIdle: boolean;
  /** The pod's volumes in the order of mounting: {@link SIM_VOLUME}, and perhaps others. */
  readonly volumeNames: readonly string[];
  /** The volumes of each pod, as the agent sees them. One pod has all, unless given. */
  readonly uses: readonly (readonly string[])[] | undefined;
  /** Users take points and rewind. */
  readonly hasPoints: boolean;
  /** The volumes ask for a journal, and writes of the API can arrive late. */
  readonly hasJournal: boolean;
  fail(problem: string): void;
  /** The node that asks the others for its proofs. */
  readonly worker: string | undefined;
  /** The node that has yet to hear that the cluster's level has risen. */
  readonly laggard?: string | undefined;
  logOf(machine: VolumeMachine): Logger;
  hasMajority(machine: VolumeMachine): boolean;
  /** The names of the machines that reach each other. */
  members(): readonly string[];
  /** Whether its store has the newest state: it is in the majority, or there is none. */
  isCurrent(machine: VolumeMachine): boolean;
  /** The machine that answers under that name. */
  route(from: VolumeMachine, to: string): VolumeMachine | undefined;
  onApiWrite(machine: VolumeMachine, object: unknown): void;
  onEvent(machine: VolumeMachine, reason: string): void;
  onStart(machine: VolumeMachine, content: Content): void;
  /** Its container was frozen or killed. */
  onFenced(machine: VolumeMachine, how: 'frozen' | 'killed'): void;
  onThawed(machine: VolumeMachine): void;
  onSnapshot(machine: VolumeMachine, volume: string, number: SnapshotNumber): void;
  onReceived(content: Content): void;
  onRestore(machine: VolumeMachine, content: Content): Content;
  onLost(machine: VolumeMachine, content: Content, how: string): void;
}

interface Agent extends Replication {
  readonly clock: PeerClock;
  readonly integrity: SimIntegrity;
  readonly handlers: NodeHandlers;
  readonly pointParts:
    { readonly points: LocalPoints; readonly copies: PointCopies; readonly rewinder: Rewinder } | undefined;
}

/** A guard looks once a second. */
const GUARD_MS = 1_000;
/** The longest that an engine takes to start a container. */
const START_MS = 2_000;

export class VolumeMachine {
  agent: Agent | undefined;
  isOn = false;
  isCutOff = false;
  isReadOnly = false;
  /** Writes to the pool do not end. */
  isHung = false;
  /** The disk writes a backlog, for which snapshots and syncs wait. Small writes of the pod pass. */
  isBacklogged = false;
  /** The time that a copy from this machine spends on the link. */
  uplinkMs = 0;
  private writtenBytes = 0;
  /** The pool cannot be mounted. */
  isUnreadable = false;
  /** The pool has no room for copies. */
  isCrowded = false;
  /** Without that, its Leases are renewed by writes. */
  confirmsReads = true;
  /** What the machine last heard from the cluster. */
  wantsPod = false;
  peers: readonly string[] = [];
  /** Since when a container has the volume. */
  runsSinceMs: number | undefined;
  /** These volumes are read-only, and a container that has one is frozen. */
  private readonly sealed = new Set<string>();
  /** The guard's lists of frozen writers. A kill leaves them, and so does a renewal while the pool hangs. */
  private readonly listed = new Set<string>();
  private readonly deadlines = new Map<string, Cancel>();
  private isPodHere = false;
  private isStarting = false;
  private bootedMs = 0;
  private bootId = '';
  /** What {@link SIM_VOLUME} had when the pod's last fsyncs returned. */
  acknowledged: Content | undefined;
  readonly journal: SimJournal | undefined;

  constructor(
    private readonly world: VolumeWorld,
    readonly name: string,
    public image: DiskImage,
    readonly label = name,
  ) {
    if (!world.hasJournal) return;
    const isLinked = (one: VolumeMachine) => one.isOn && !one.isCutOff && !this.isCutOff;
    const journal = (this.journal = new SimJournal({
      clock: world.clock,
      random: world.random,
      imageOf: (volume) => this.imageOf(volume),
      reach: (node) => world.machines.flatMap((one) => (one.name === node && isLinked(one) && one.journal) || []),
      fail: (problem) => world.fail(problem),
    }));
    world.clock.interval(JOURNAL_TICK_MS, () => journal.tick());
  }

  /** The agent runs and is not frozen. */
  get isAwake(): boolean {
    return this.agent?.clock.frozenForMs === 0;
  }

  get canWrite(): boolean {
    return this.runsSinceMs !== undefined && !this.isFrozen && !this.hasPoolFault && this.image.volume !== undefined;
  }

  get hasPoolFault(): boolean {
    return this.isReadOnly || this.isHung || this.isUnreadable;
  }

  private get isFrozen(): boolean {
    return this.sealed.size > 0;
  }

  imageOf(volume: string): DiskImage {
    const { others } = this.image;
    if (volume !== SIM_VOLUME && !others.has(volume)) others.set(volume, new DiskImage());
    return others.get(volume) ?? this.image;
  }

  get isPaused(): boolean {
    return this.isFrozen && this.runsSinceMs !== undefined;
  }

  boot(): void {
    this.isOn = true;
    this.bootedMs = this.world.clock.monotonicMs();
    this.bootId = `${this.label}-${this.world.random.int(2 ** 30)}`;
  }

  /** A power failure loses the receipts, which are not synced. */
  switchOff(isClean: boolean): void {
    this.killAgent();
    for (const cancel of this.deadlines.values()) cancel();
    this.isOn = this.isPodHere = this.wantsPod = this.isReadOnly = this.isHung = this.isBacklogged = false;
    this.runsSinceMs = undefined;
    this.journal?.switchOff(isClean);
    if (!isClean) this.image.receipts.clear();
  }

  killAgent(): void {
    this.agent?.clock.halt();
    this.agent = undefined;
    this.isStarting = false;
  }

  /** An orderly stop. The container runs on. */
  async stopAgent(): Promise<void> {
    const { agent } = this;
    await agent?.lastCopies.stop();
    if (this.agent === agent) this.killAgent();
  }

  /** Each agent has another wall clock, which is off by up to 100 s unless `skewMs` is given. */
  startAgent(skewMs?: number): void {
    if (this.agent || !this.isOn) return;
    const { world, image } = this;
    const { random } = world;
    const clock = world.clock.skewed(skewMs ?? random.int(200_000) - 100_000);
    const base = { clock, random, log: world.logOf(this), metrics: noMetrics, client: this.connect(clock) };
    const nodes = new Informer(base, NODES);
    const volumes = new Informer(base, PERSISTENTVOLUMES);
    const poolAnswers = async () => {
      while (this.isHung) await clock.sleep(1_000);
    };
    const pause = async () => {
      await clock.sleep(this.delayMs());
      if (this.isHung) await poolAnswers();
      while (this.isBacklogged) await clock.sleep(1_000);
    };
    const disk = this.openPool(pause);
    const points = world.hasPoints ? new LocalPoints(this.openPoints(pause), disk) : undefined;
    const calls = this.calls(clock);
    const journal = this.journal?.connect(
      clock,
      () => clock.sleep(this.delayMs()),
      () => replication.leases,
    );
    if (journal) clock.interval(10_000, () => world.volumeNames.forEach(journal.sweep));
    const integrity = new SimIntegrity(clock, (volume) =>
      this.imageOf(volume).isRotten ? ['volume', 'snapshot'] : [],
    );
    const replication: Replication = createReplication(
      {
        ...base,
        nodes,
        volumes,
        disk: points?.guarded() ?? disk,
        transport: new CopyTransport(calls),
        ...(journal && { calls, daemons: journal.daemons, logs: journal.logs }),
        guard: {
          hold: (volume, ms) => Promise.resolve(this.hold(volume, ms)),
          ensureDeadline: (volume, ms) =>
            Promise.resolve(this.deadlines.has(volume) || this.sealed.has(volume) ? undefined : this.hold(volume, ms)),
          pause: (volume) => Promise.resolve(this.freeze(volume)),
          paused: () => Promise.resolve(this.isPaused ? [...this.sealed] : []),
          end: (volume) => pause().then(() => this.kill(volume)),
          release: async (volume) => {
            this.deadlines.get(volume)?.();
            // The real guard seals a volume that has such a list.
            if (this.listed.delete(volume)) await poolAnswers();
          },
        },
        receipts: memoryReceipts(image.receipts),
        instance: { id: this.bootId, uptimeMs: () => world.clock.monotonicMs() - this.bootedMs },
        hasMajority: () => world.hasMajority(this),
        majorityView: () =>
          world.hasMajority(this) && world.worker !== this.name
            ? { id: world.members().join(), members: world.members(), confirmsReads: this.confirmsReads }
            : undefined,
        registeredPeers: () => this.peers,
        events: { event: (_object, _type, reason) => world.onEvent(this, reason), flush: () => Promise.resolve() },
        used: () =>
          Promise.resolve([
            ...(this.isPodHere ? (world.uses ?? [world.volumeNames]) : []),
            ...(this.agent?.pointParts?.rewinder.uses() ?? []),
          ]),
        claims: { get: () => undefined },
        integrity,
        killWriters: (volume) => Promise.resolve(this.kill(volume)),
      },
      this.name,
    );
    const handlers = transferHandlers(
      {
        list: (volume) => disk.list(volume),
        read: (volume, number) => disk.send(volume, number, undefined, new AbortController().signal),
        receive: (volume, number, content, _, set) =>
          this.isCrowded
            ? Promise.reject(new PoolError('ERR_POOL_FULL', 'no room'))
            : replication.replica.receive(volume, number, content, () => Promise.resolve(undefined), set),
        clone: () => Promise.reject(new Error('a simulated disk has no clones')),
      },
      clock,
    );
    const proofs: NodeHandlers = {
      'kubelet.health': () => Promise.resolve(),
      'volumes.prove': (_, { caller }) => replication.liveness.readFor(caller.worker?.name),
    };
    const pointParts = points && this.pointParts({ ...base, ...replication, points, nodes, volumes }, disk);
    const all = {
      ...handlers,
      ...proofs,
      ...journal?.handlers,
      ...pointParts?.copies.handlers({ notePoint: () => undefined, isUnscheduled: () => false }),
    };
    this.agent = { ...replication, clock, integrity, handlers: all, pointParts };
    for (const service of [...replication.services, nodes, volumes]) void service.start();
  }

  private pointParts(
    parts: Replication & Pick<PointCopiesDeps, 'clock' | 'log' | 'points' | 'nodes' | 'volumes'>,
    disk: ReplicaDisk,
  ): Agent['pointParts'] {
    const has = async (volume: string) => (await parts.informer.synced, hasItself(volume, parts.leases, disk));
    const deps = { ...parts, has, calls: this.calls(parts.clock), snapshotsOf: (volume: string) => disk.list(volume) };
    const copies = new PointCopies(deps, this.name);
    const isUsed = () => Promise.resolve(this.isPodHere || this.runsSinceMs !== undefined);
    const rewinder = new Rewinder({ ...deps, copies, isUsed, trashed: () => Promise.resolve([]) }, this.name);
    return { points: parts.points, copies, rewinder };
  }

  private openPoints(pause: () => Promise<void>) {
    const imageOf = (volume: string) => {
      if (this.isUnreadable) throw new PoolError('ERR_POOL', 'the pool cannot be mounted');
      return this.imageOf(volume);
    };
    return simPointDisk({
      volumes: this.world.volumeNames,
      imageOf,
      change: async (apply) => {
        await pause();
        if (this.isReadOnly) throw new PoolError('ERR_POOL', 'read-only file system');
        apply();
      },
      onReplace: (volume, source) => {
        if (this.runsSinceMs !== undefined) this.world.fail(`${this.label} rewound a volume under its pod`);
        if (this.world.machines.some(({ canWrite }) => canWrite))
          this.world.fail(`${this.label} rewound beside a writer`);
        if (!includes(this.imageOf(volume).volume, source)) this.world.fail(`${this.label} rewound to foreign data`);
      },
    });
  }

  private openPool(pause: () => Promise<void>) {
    const { journal, world } = this;
    const isReadOnly = () => this.isReadOnly;
    const open = (volume: string) =>
      new SimSnapshotDisk({
        image: this.imageOf(volume),
        pause,
        isReadOnly,
        onSnapshot: (number) => world.onSnapshot(this, volume, number),
        onReceived: (content) => volume === SIM_VOLUME && world.onReceived(content),
        journal: journal && {
          onSnapshot: (snapshot) => journal.onSnapshot(volume, snapshot),
          replayed: (snapshot) => journal.replayed(volume, snapshot),
        },
        onRestore: (content) => {
          this.sealed.delete(volume);
          return volume === SIM_VOLUME ? world.onRestore(this, content) : content;
        },
        onLost: (content, how) => world.onLost(this, content, how),
      });
    const disks = new Map(world.volumeNames.map((volume) => [volume, open(volume)]));
    const diskOf = (volume = SIM_VOLUME) => {
      const disk = disks.get(volume);
      if (!disk || this.isUnreadable) throw new PoolError('ERR_POOL', 'the pool cannot be mounted');
      return disk;
    };
    const pool = simReplicaPool({ diskOf, isReadOnly, writtenBytes: () => this.writtenBytes });
    if (!journal) return pool;
    const [takeTogether, removeVolume] = [pool.takeTogether.bind(pool), pool.removeVolume.bind(pool)];
    pool.takeTogether = async (set) => (journal.beforeSnapshots(set.map(({ volume }) => volume)), takeTogether(set));
    pool.removeVolume = (volume, disposal) => (journal.stop(volume), removeVolume(volume, disposal));
    return pool;
  }

  /** One second of the container and the kubelet. */
  tick(): void {
    const { agent, world } = this;
    if (this.isBacklogged && !this.isHung) this.writtenBytes += 8_000_000;
    const isSynced = () => world.volumeNames.every((name) => this.journal?.isSynced(name) ?? true);
    if (this.canWrite && isSynced()) {
      this.acknowledged = this.image.volume;
      for (const name of world.isIdle ? [] : world.volumeNames)
        this.write(name, `${this.label}@${world.clock.monotonicMs()}`);
      if (isSynced()) this.acknowledged = this.image.volume;
    }
    if (!agent || !this.isAwake || this.isStarting) return;
    this.isPodHere = this.wantsPod;
    if (!this.wantsPod) for (const name of world.volumeNames) this.journal?.stop(name);
    if (!this.wantsPod) this.runsSinceMs = undefined;
    else if (this.runsSinceMs === undefined) void this.startPod(agent);
  }

  write(volume: string, label: string): void {
    const image = this.imageOf(volume);
    image.volume = written(image.volume, label);
    this.journal?.write(volume, image.volume);
  }

  /** Its containers start again. */
  killDaemon(volume: string): void {
    if (this.journal?.has(volume)) this.runsSinceMs = undefined;
    this.journal?.stop(volume);
  }

  /** Asks for one volume until it has it, as a kubelet does. */
  acquire(volume: string): void {
    const { agent } = this;
    agent?.leases.acquire(volume).catch(() => agent.clock.timer(1_000, () => this.acquire(volume)));
  }

  private async startPod({ leases, clock, journal, pointParts }: Agent): Promise<void> {
    this.isStarting = true;
    let isAcquired = true;
    for (const volume of pointParts ? this.world.volumeNames : []) await pointParts?.rewinder.whenSettled(volume);
    for (const volume of this.world.volumeNames)
      isAcquired &&= await leases.acquire(volume).then(
        () => true,
        () => false,
      );
    const served = this.world.volumeNames.filter((volume) => this.journal?.has(volume));
    for (const volume of journal ? this.world.volumeNames.filter((one) => !served.includes(one)) : []) {
      isAcquired &&=
        (await journal?.goAlone(volume).then(
          () => true,
          () => false,
        )) === true;
      // At times a pod gets the subvolume itself.
      if (!isAcquired || this.world.random.int(12) === 0) continue;
      this.journal?.start(volume);
      served.push(volume);
    }
    if (isAcquired) await clock.sleep(this.world.random.int(START_MS));
    this.isStarting = false;
    // A container that starts late finds a read-only volume, and ends.
    if (
      !isAcquired ||
      served.some((volume) => !this.journal?.has(volume)) ||
      this.isFrozen ||
      !this.image.volume ||
      this.world.volumeNames.some((name) => !this.imageOf(name).volume)
    )
      return;
    this.runsSinceMs = this.world.clock.monotonicMs();
    this.acknowledged = undefined;
    this.world.onStart(this, this.image.volume);
  }

  private hold(volume: string, ms: number): void {
    this.deadlines.get(volume)?.();
    const { isPaused } = this;
    this.sealed.delete(volume);
    if (!this.isHung) this.listed.delete(volume);
    if (isPaused && !this.isFrozen) this.world.onThawed(this);
    if (ms === Infinity) this.deadlines.delete(volume);
    else
      this.deadlines.set(
        volume,
        this.world.clock.timer(ms + GUARD_MS, () => this.freeze(volume)),
      );
  }

  private freeze(volume: string): void {
    if (this.runsSinceMs !== undefined && !this.isFrozen) this.world.onFenced(this, 'frozen');
    if (this.runsSinceMs !== undefined) this.listed.add(volume);
    this.sealed.add(volume);
  }

  private kill(volume: string): void {
    if (this.runsSinceMs !== undefined) this.world.onFenced(this, 'killed');
    this.sealed.add(volume);
    this.journal?.stop(volume);
    this.runsSinceMs = undefined;
  }

  /** Mostly short, so that much gets done; sometimes long, so that faults fall between two steps. */
  private delayMs(): number {
    const { random } = this.world;
    return 1 + random.int(random.int(10) === 0 ? 900 : 30);
  }

  private calls(clock: Clock): SimNodeCalls {
    return new SimNodeCalls({
      clock,
      caller: {
        user: `system:node:${this.name}`,
        worker: this.world.worker === this.name ? { name: this.name, id: '' } : undefined,
      },
      delayMs: () => this.delayMs(),
      grants: () => true,
      sizeOf: sizeOfStream,
      uploadMs: () => this.uplinkMs,
      connect: (to) => {
        const other = this.world.route(this, to);
        const agent = other?.agent;
        const isOpen = () => other?.agent === agent && !other?.isCutOff && !this.isCutOff;
        return agent && { handlers: agent.handlers, isOpen };
      },
    });
  }

  /**
   * Requests need a majority, and their answers may be lost. Lists and watches come from the machine's own store, which
   * may be behind.
   */
  private connect(clock: PeerClock): Client {
    const { world } = this;
    const [{ api, random }, name] = [world, this.name];
    const caughtUp = async () => {
      while (this.agent?.clock !== clock || !this.isAwake || !world.isCurrent(this)) await clock.sleep(500);
    };
    const ask = async <T>(request: () => Promise<T>): Promise<T> => {
      await clock.sleep(this.delayMs());
      if (!world.hasMajority(this)) {
        await clock.sleep(random.int(3_000));
        throw serviceUnavailable('no majority');
      }
      const answer = await request();
      await clock.sleep(this.delayMs());
      if (!world.hasMajority(this)) throw timeout('the answer was lost');
      // A worker's requests cross a connection, which may break.
      if (random.int(100) === 0) throw new UnreachableError('peer', 'ECONNRESET', 'the answer was lost', undefined);
      return answer;
    };
    const write = <T>(request: () => Promise<T>) => {
      const apply = async () => {
        const object = await request();
        world.onApiWrite(this, object);
        return object;
      };
      return ask(() => {
        if (!world.hasJournal || random.int(30) > 0) return apply();
        // It may meet a conflict by then.
        world.clock.timer(random.int(8_000), () => void apply().catch(() => undefined));
        throw timeout('the write is still on its way');
      });
    };
    return {
      get: (...args) => ask(() => api.get(...args)),
      list: (...args) =>
        Promise.resolve()
          .then(caughtUp)
          .then(() => api.list(...args))
          .then((list) => clock.sleep(this.delayMs()).then(() => list)),
      async *watch(resource, options) {
        for await (const event of api.watch(resource, options)) {
          await caughtUp();
          while (resource.resource === CONFIGMAPS.resource && world.laggard === name) await clock.sleep(500);
          yield event as never;
        }
      },
      create: (...args) => write(() => api.create(...args)),
      update: (...args) => write(() => api.update(...args)),
      updateStatus: (...args) => write(() => api.updateStatus(...args)),
      patch: (...args) => write(() => api.patch(...args)),
      delete: (...args) => ask(() => api.delete(...args)),
      createSubresource: (...args) => ask(() => api.createSubresource(...args)),
    };
  }
}
