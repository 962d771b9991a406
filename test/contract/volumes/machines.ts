/**
 * Machines with a real btrfs each, for a volume `data` with a file `rows`. Their agents run in this process, on one API in memory and a manual clock.
 * A killed agent gets no further with any program or write, and its connections break; the next one knows only the disk and the API.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import {
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  type ResourceRef,
} from '../../../src/api/resource.js';
import { VOLUMESNAPSHOTCONTENTS } from '../../../src/api/storage/snapshots.js';
import type { Lease } from '../../../src/api/types/coordination-v1.js';
import { archiveHandlers } from '../../../src/volumes/archives/volume-archives.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { VolumeBusyError } from '../../../src/volumes/mounts/payloads.js';
import { createPoints } from '../../../src/volumes/points/points.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { ReplicatedVolumes } from '../../../src/volumes/replicated/replicated-volumes.js';
import type { SnapshotNumber } from '../../../src/volumes/replicated/snapshot-number.js';
import { Snapshots } from '../../../src/volumes/replicated/snapshots.js';
import { transferHandlers } from '../../../src/volumes/replicated/transfer.js';
import { recordUse } from '../../../src/volumes/replicated/volume-users.js';
import { snapshotter } from '../../../src/volumes/snapshots/snapshotter.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { GuardProcess } from '../../../src/platform/host/guard-process.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { timeout } from '../../../src/api/errors.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { harness } from '../../unit/control/controllers/harness.js';
import { NodeClient } from '../../../src/client/node-calls/client.js';
import { portOf, serveMethods } from '../../support/node-calls.js';
import { waitsForFiles } from './file-work.js';
import { intercepted } from './intercepted-client.js';
import { SimIntegrity } from '../../simulator/sim-integrity.js';

const MIB = 2 ** 20;
const CHANGES_NOTHING = /--version|quota enable|subvolume show|filesystem show|rootid/;

type Points = ReturnType<typeof createPoints>;

export class Site {
  readonly clock = new ManualClock();
  readonly client = new MemoryClient({ clock: this.clock, random: seededRandom(1) });
  readonly ports = new Map<string, number>();
  /** How often each machine was rebooted. */
  readonly boots = new Map<string, number>();
  /** Their informers get no volume and no Lease, like those of a worker that no volume lists. */
  readonly unlisted = new Set<string>();
  /** Asked before and after each program and each write but renewals, until it has killed an agent. */
  killsAt: ((step: string) => boolean) | undefined;
  /** The bytes that nodes have sent each other, by the path of the call. */
  readonly sent: { readonly path: string; bytes: number }[] = [];
  poolBytes = 256 * MIB;
  /** The agents look after points. */
  hasPoints = false;
  /** The next release of a Lease is stored, but its author gets a timeout. */
  losesRelease = false;
  /** Programs and requests under way: the clock waits for them, so a slow disk costs nobody a Lease. */
  busy = 0;
  private readonly machines: Machine[] = [];

  async add(name: string): Promise<Machine> {
    this.client.seed(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
    const root = await mkdtemp(join(tmpdir(), 'skein-replicated-'));
    const machine = new Machine(this, name, root, await createAgent(this, name, root));
    this.machines.push(machine);
    return machine;
  }

  readonly calls = new NodeClient(this.clock, (to, options) => {
    const port = this.ports.get(to) ?? assert.fail(`no address of ${to}`);
    this.busy++;
    const call = request({ ...options, host: '127.0.0.1', port, agent: false });
    return call.once('close', () => {
      this.sent.push({ path: options.path ?? '', bytes: call.socket?.bytesWritten ?? 0 });
      this.busy--;
    });
  });

  async idle(): Promise<void> {
    do await sleep(2);
    while (this.busy > 0 || waitsForFiles());
  }

  /** Lets time pass, and starts killed agents again. */
  async until(what: string, isSo: () => unknown): Promise<void> {
    const endMs = this.clock.monotonicMs() + 600_000;
    while (!(await isSo())) {
      assert.ok(this.clock.monotonicMs() < endMs, `waited in vain: ${what}`);
      await this.clock.advance(250);
      await this.idle();
      for (const machine of this.machines) await machine.revive();
    }
  }

  pass(ms: number): Promise<void> {
    const endMs = this.clock.monotonicMs() + ms;
    return this.until('time passes', () => this.clock.monotonicMs() >= endMs);
  }

  /** Does the work again and again, each time with a kill at a step that had none yet. Resolves with those steps. */
  async killAtEachStep(
    work: (round: number) => Promise<void>,
    check: (round: number) => Promise<void>,
  ): Promise<string[]> {
    const steps: string[] = [];
    for (let round = 0; round === steps.length; round++) {
      this.killsAt = (step) => {
        const kind = step.replaceAll(/\S*\/btrfs\b|\d+/g, '');
        return !CHANGES_NOTHING.test(kind) && !steps.includes(kind) && steps.push(kind) > 0;
      };
      await work(round);
      this.killsAt = undefined;
      await check(round);
    }
    return steps;
  }

  async close(): Promise<void> {
    await Promise.all(this.machines.map((machine) => machine.powerOff()));
    for (const machine of this.machines) await machine.remove();
  }
}

async function createAgent(site: Site, node: string, root: string) {
  let stopped: Promise<void> | undefined;
  function kill(): Promise<void> {
    if (stopped) return stopped;
    site.ports.delete(node);
    server.close().closeAllConnections();
    // Not waited for: what they are in the middle of never ends.
    for (const service of services) void service.stop();
    return (stopped = h.informers.stop());
  }
  async function survive(step: string | undefined): Promise<void> {
    if (!stopped && step && site.killsAt?.(step)) {
      site.killsAt = undefined;
      void kill();
    }
    if (stopped) await new Promise(() => undefined);
  }
  async function mortal<T>(step: string | undefined, work: () => Promise<T>): Promise<T> {
    await survive(step && `before ${step}`);
    site.busy++;
    const result = await work().finally(() => site.busy--);
    await survive(step && `after ${step}`);
    return result;
  }
  const command: Command = {
    run: (program, args, options) =>
      mortal([program, ...args].join(' '), () => systemCommand.run(program, args, options)),
  };
  const client = intercepted(site.client, async (verb, { resource }, object, write) => {
    if (resource !== 'leases') return mortal(`${verb} ${resource}`, write);
    const holder = (object as Lease).spec?.holderIdentity;
    if (!holder && site.losesRelease) {
      site.losesRelease = false;
      await write();
      throw timeout('the response was lost');
    }
    const isRenewal = holder === site.client.all(LEASES)[0]?.spec?.holderIdentity;
    return mortal(isRenewal ? undefined : `${verb} leases: ${holder ? 'take' : 'give back'}`, write);
  });
  const empty = new MemoryClient({ clock: site.clock, random: seededRandom(1) });
  const feed = ({ resource }: ResourceRef) =>
    site.unlisted.has(node) && [LEASES.resource, PERSISTENTVOLUMES.resource].includes(resource) ? empty : client;
  const fed = new Proxy(client, {
    get: (target, verb) =>
      verb === 'list' || verb === 'watch'
        ? (...args: [ResourceRef]) => Reflect.apply(feed(args[0])[verb], feed(args[0]), args)
        : Reflect.get(target, verb),
  });
  const h = harness(1, fed, site.clock);
  const pool = new MachinePool({ command, log: silentLogger }, { root, fileBytes: site.poolBytes });
  const deps = {
    ...h,
    command,
    pool,
    trash: new Trash({ ...h, disk: new PoolTrashDisk(command, pool) }),
    events: h.events('kubelet'),
    nodes: h.informers.of(NODES),
    volumes: h.informers.of(PERSISTENTVOLUMES),
  };
  const volumes = new ReplicatedVolumes(
    {
      ...deps,
      claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
      contents: h.informers.of(VOLUMESNAPSHOTCONTENTS),
      calls: site.calls,
      guardOf: (directory) => {
        const guard = new GuardProcess(systemCommand, directory);
        return {
          start: () => mortal(undefined, () => guard.start()),
          ask: (verb, ...fields) => mortal(`guard ${verb}`, () => guard.ask(verb, ...fields)),
        };
      },
      integrity: new SimIntegrity(site.clock, () => []),
      instance: { id: `${node}-${site.boots.get(node) ?? 0}`, uptimeMs: () => 0 },
      registeredPeers: () => undefined,
      hasMajority: () => true,
      otherUses: () => points.rewinder.uses(),
      sharedWriters: () => Promise.resolve(undefined),
    },
    node,
    root,
  );
  const parts = { ...deps, calls: site.calls, claims: h.informers.of(PERSISTENTVOLUMECLAIMS) };
  const points: Points = createPoints(parts, volumes, { leaveAlone: () => Promise.resolve() }, node, root);
  const services = [
    ...(site.hasPoints ? [points.keeper] : []),
    ...volumes.services,
    snapshotter({ ...deps, contents: h.informers.of(VOLUMESNAPSHOTCONTENTS), data: volumes.userSnapshots }, node),
  ];
  const transfers = transferHandlers(volumes, site.clock);
  const archives = archiveHandlers({
    ...deps,
    claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
    node,
    frozen: (volume, path, use) => volumes.archives.frozen(volume, path, use),
    whileFrozen: (...args) => volumes.whileDirectoryFrozen(...args),
    frozenCopy: (...args) => volumes.archives.frozenCopy(...args),
    trash: new Trash({ ...deps, disk: new PoolTrashDisk(command, deps.pool) }),
    has: (volume) => volumes.has(volume),
    isCopy: (volume) => volumes.archives.isCopy(volume),
    unpacked: (volume) => volumes.archives.unpacked(volume),
    loaded: (volume) => volumes.archives.loaded(volume),
  });
  const server = await serveMethods({ ...transfers, ...archives, ...points.handlers });
  site.ports.set(node, portOf(server));
  return {
    volumes,
    points,
    pool: deps.pool,
    trash: deps.trash,
    kill,
    isDead: () => stopped !== undefined,
    start: () => h.run(...services),
  };
}

export class Machine {
  private isOff = false;

  constructor(
    private readonly site: Site,
    readonly name: string,
    private readonly root: string,
    private agent: Awaited<ReturnType<typeof createAgent>>,
  ) {}

  get volumes(): ReplicatedVolumes {
    return this.agent.volumes;
  }

  get points(): Points {
    return this.agent.points;
  }

  get pool(): MachinePool {
    return this.agent.pool;
  }

  get mount(): string {
    return this.agent.pool.mount;
  }

  start(): Promise<void> {
    return this.agent.start();
  }

  /** Starts another agent if this one was killed. */
  async revive(): Promise<void> {
    if (this.isOff || !this.agent.isDead()) return;
    await this.site.idle();
    this.agent = await createAgent(this.site, this.name, this.root);
    await this.start();
  }

  async powerOff(): Promise<void> {
    this.isOff = true;
    await this.agent.kill();
    await this.site.idle();
  }

  /** Comes back under its name without a pool. */
  async wipe(): Promise<void> {
    await this.agent.kill();
    await this.site.idle();
    await this.remove('volumes');
    await this.revive();
  }

  /** Boots with the first MiB of its pool's file. */
  async truncatePool(): Promise<void> {
    await this.powerOff();
    await unmountBelow(this.root);
    await truncate(join(this.root, 'volumes/pool.img'), MIB);
    await this.reboot();
  }

  /** Switches the machine off, saves its disk or puts the saved one back, and boots it. */
  async reboot(image?: 'save' | 'restore'): Promise<void> {
    await this.agent.kill();
    await this.site.idle();
    await unmountBelow(this.root);
    const [disk, saved] = [join(this.root, 'volumes'), join(this.root, 'image')];
    if (image === 'restore') await rm(disk, { recursive: true });
    if (image) execFileSync('cp', ['-a', '--sparse=always', ...(image === 'save' ? [disk, saved] : [saved, disk])]);
    this.site.boots.set(this.name, (this.site.boots.get(this.name) ?? 0) + 1);
    this.isOff = false;
    await this.revive();
  }

  /** The reason and the rows of each entry. */
  async trashed(): Promise<string[]> {
    const entries = await this.agent.trash.list();
    return Promise.all(entries.map(async ({ id, reason }) => `${reason}: ${await this.read(`.trash-${id}`)}`));
  }

  async remove(part = ''): Promise<void> {
    // The loop device goes with the mount.
    await unmountBelow(this.root);
    await rm(join(this.root, part), { recursive: true, force: true, maxRetries: 3 });
  }

  /** Asks for the volume until it gets it, as the kubelet does. */
  async startPod(volume = 'data'): Promise<void> {
    const directory = join(this.root, 'pods/pod/volumes/kubernetes.io~claim', volume);
    await mkdir(directory, { recursive: true });
    await recordUse(directory, volume);
    let asked: ReplicatedVolumes | undefined;
    let answer: Promise<void> | undefined;
    await this.site.until(`a pod on ${this.name} has the volume`, () => {
      if (answer || asked === this.volumes) return answer !== undefined;
      asked = this.volumes;
      const acquired = asked.leases.acquire(volume);
      const settle = (error?: unknown) => {
        if (error instanceof VolumeBusyError) asked = undefined;
        else answer = acquired;
      };
      acquired.then(settle, settle);
      return false;
    });
    await answer;
  }

  endPod(): Promise<void> {
    return rm(join(this.root, 'pods'), { recursive: true, force: true });
  }

  async write(rows: string, volume = 'data', sizeBytes = 10 * MIB): Promise<void> {
    if (!existsSync(join(this.mount, 'volumes', volume))) await this.agent.pool.create(volume, sizeBytes);
    await writeFile(join(this.mount, 'volumes', volume, 'rows'), rows);
  }

  read(volume = 'data'): Promise<string> {
    return readFile(join(this.mount, 'volumes', volume, 'rows'), 'utf8');
  }

  subvolumes(): Promise<string[]> {
    return readdir(join(this.mount, 'volumes'));
  }

  async keepCopy(rows: string, number: SnapshotNumber): Promise<void> {
    await this.write(rows);
    const snapshots = new Snapshots(systemCommand, this.mount);
    await snapshots.prepare();
    await snapshots.take('data', number);
    await this.agent.pool.remove('data');
  }

  /** Resolves with the status of the answer, as does {@link save}. */
  async load(rows: string): Promise<number> {
    await writeFile(join(this.root, 'rows'), rows);
    return this.archive({ method: 'PUT', body: execFileSync('tar', ['-C', this.root, '-c', 'rows']) });
  }

  save(headers = {}): Promise<number> {
    return this.archive({ headers });
  }

  private async archive(init: RequestInit): Promise<number> {
    const response = await fetch(
      `http://127.0.0.1:${this.site.ports.get(this.name)}/skein/v1/volume-archives/data`,
      init,
    );
    await response.arrayBuffer();
    return response.status;
  }
}
