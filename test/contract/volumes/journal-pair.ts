/**
 * A writer and its copy with the real daemon, receiver, pools and replays, but without agents: the caller plays the
 * protocol. Each side has an ext4 of its own, so a power cut drops what was not flushed. Needs root.
 */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { JournalVariant } from '../../../src/api/storage/journal.js';
import { systemClock as clock } from '../../../src/base/clock.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { safeSuffix, systemRandom as random } from '../../../src/base/random.js';
import { systemCommand as command } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { journalSource } from '../../../src/platform/host/writers.js';
import type { ReceiverStatus } from '../../../src/volumes/journal/contracts.js';
import { Control } from '../../../src/volumes/journal/control.js';
import { CopyLogs } from '../../../src/volumes/journal/copy-logs.js';
import { Daemons } from '../../../src/volumes/journal/daemons.js';
import { startProcess } from '../../../src/volumes/journal/process.js';
import { recover } from '../../../src/volumes/journal/recovery.js';
import { Replays } from '../../../src/volumes/journal/replays.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolReplicaDisk } from '../../../src/volumes/replicated/replica-disk.js';
import { commonNumber, newestOf, numberText } from '../../../src/volumes/replicated/snapshot-number.js';
import { Snapshots } from '../../../src/volumes/replicated/snapshots.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { eventually } from '../../support/eventually.js';

export const MIB = 2 ** 20;
export const VOLUME = 'data';
export const canJournal = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/fuse');
export const run = (program: string, ...args: string[]) =>
  execFileSync(program, args, { stdio: 'pipe' }).toString().trim();
export const python = async (...args: string[]) =>
  (await promisify(execFile)('python3', args, { maxBuffer: 64 * MIB })).stdout;

export const WORK = fileURLToPath(new URL('./journal-work.py', import.meta.url));
/** EXT4_IOC_SHUTDOWN without a flush of data or of the journal. */
const SHUT_DOWN = `import fcntl, os, struct, sys
for disk in sys.argv[1:]: fcntl.ioctl(os.open(disk, 0), 0x8004587d, struct.pack('I', 2))`;

const isAlive = (pid: number) => existsSync(`/proc/${pid}/fd/0`);

export interface Sizes {
  readonly diskBytes: number;
  readonly poolBytes: number;
  readonly volumeBytes: number;
}

export class Side {
  pool!: MachinePool;
  snapshots!: Snapshots;
  disk!: PoolReplicaDisk;
  trash!: Trash;
  daemons!: Daemons;
  logs!: CopyLogs;
  replays!: Replays;
  boots = 0;
  /** Daemons run from this bundle, and not from the source. */
  bundle: string | undefined;
  readonly deaths: string[] = [];

  constructor(
    readonly root: string,
    /** The file or device that has the ext4. */
    readonly image: string,
    readonly sizes: Sizes,
  ) {}

  get subvolume(): string {
    return join(this.pool.mount, 'volumes', VOLUME);
  }

  get mount(): string {
    return this.daemons.mountOf(VOLUME);
  }

  get logsRoot(): string {
    return join(this.root, 'volumes/journal-copies');
  }

  async boot(): Promise<void> {
    await mkdir(this.root, { recursive: true });
    const device = run('losetup', '--find', '--show', '--direct-io=on', this.image);
    run('mount', '-o', 'noatime', device, this.root);
    run('losetup', '--detach', device);
    this.boots++;
    await this.startAgent();
  }

  /** The parts that an agent has. The daemon and the receiver of an earlier one run on. */
  async startAgent(): Promise<void> {
    this.daemons?.leave();
    this.logs?.leave();
    const { poolBytes, volumeBytes } = this.sizes;
    const pool = (this.pool = new MachinePool({ command, log }, { root: this.root, fileBytes: poolBytes }));
    const onDeath = (volume: string) => void this.deaths.push(volume);
    this.daemons = new Daemons({ clock, log, command, onDeath }, join(this.root, 'volumes/journals'));
    this.snapshots = new Snapshots(command, (await pool.btrfs()).root, undefined, pool, undefined, this.daemons);
    await this.snapshots.prepare();
    await this.daemons.adopt();
    const snapshots = () => Promise.resolve(this.snapshots);
    this.trash = new Trash({ clock, log, disk: new PoolTrashDisk(command, pool) });
    this.disk = new PoolReplicaDisk({ command, log, pool, trash: this.trash, snapshots });
    this.replays = new Replays({ clock, random, snapshots, bytesOf: () => Promise.resolve(volumeBytes) });
    const sizes = { roomBytes: () => Promise.resolve(Infinity) };
    const parts = { clock, replays: this.replays, snapshots, snapshotsOf: (one: string) => this.disk.list(one) };
    this.logs = new CopyLogs({ ...parts, ...sizes }, this.logsRoot);
  }

  async serve(volume = VOLUME): Promise<void> {
    const subvolume = (await this.pool.find(volume)) ?? assert.fail('there is no volume');
    const source = journalSource(this.pool.mount, volume);
    const options = { subvolume, source, bootId: String(this.boots) };
    if (this.bundle) {
      await mkdir(this.daemons.mountOf(volume), { recursive: true });
      const directory = this.daemons.directoryOf(volume);
      await startProcess(pathToFileURL(join(this.bundle, 'volumes/journal/daemon/main.js')), { ...options, directory });
    }
    await this.daemons.start(volume, options);
  }

  /** Otherwise the first log starts it, from the source. */
  async startReceiver(main: string): Promise<void> {
    await mkdir(this.logsRoot, { recursive: true });
    await startProcess(pathToFileURL(main), this.logsRoot);
  }

  recover(): Promise<void> {
    const { disk, pool, replays, sizes } = this;
    const parts = { log, command, disk, replays, poolMount: pool.mount, bootId: String(this.boots) };
    const bytesOf = () => Promise.resolve(sizes.volumeBytes);
    return recover({ ...parts, bytesOf }, VOLUME, this.daemons.directoryOf(VOLUME));
  }

  /** Those of its daemons and its receiver. */
  async pids(): Promise<number[]> {
    const receiver = await Control.connect<object, ReceiverStatus>(this.logsRoot);
    await receiver?.ready;
    const daemons = [...this.daemons.known].map((volume) => this.daemons.statusOf(volume)?.pid);
    return [receiver?.status?.pid, ...daemons].filter((pid) => pid !== undefined);
  }

  async switchOff(pids?: readonly number[]): Promise<void> {
    for (const pid of (pids ??= await this.pids())) if (isAlive(pid)) process.kill(pid, 'SIGKILL');
    await eventually('its processes have exited', 30_000, () => !pids.some(isAlive));
    this.daemons.leave();
    this.logs.leave();
    await unmountBelow(join(this.root, 'volumes'));
    await eventually('its disk is unmounted', 30_000, () => run('umount', this.root) === '');
  }
}

/** Passes connections on, unless it is cut. */
class Cable {
  isCut = false;
  private readonly sockets = new Set<Socket>();
  private readonly server = createServer((client) => {
    const server = connect(this.port, '127.0.0.1');
    // A connection that has lost bytes stays silent for good.
    let isLost = false;
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      this.sockets.add(from.setNoDelay(true));
      from.on('data', (data) => (isLost ||= this.isCut) || to.write(data));
      from.on('error', () => undefined).on('close', () => this.sockets.delete(from) && !isLost && to.destroy());
    }
  });

  constructor(private readonly port: number) {}

  async listen(): Promise<number> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    return (this.server.address() as AddressInfo).port;
  }

  close(): void {
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
  }
}

export class Pair {
  log = '';
  cable: Cable | undefined;

  private constructor(
    readonly directory: string,
    readonly writer: Side,
    readonly copy: Side,
  ) {}

  /** @param prepare is given the empty file of each side's ext4. */
  static async open(sizes: Partial<Sizes> = {}, prepare?: (path: string) => unknown): Promise<Pair> {
    const all = { diskBytes: 1_500 * MIB, poolBytes: 600 * MIB, volumeBytes: 200 * MIB, ...sizes };
    const directory = await mkdtemp('/var/tmp/skein-journal-');
    const open = async (name: string) => {
      const path = join(directory, `${name}.img`);
      run('truncate', '--size', String(all.diskBytes), path);
      await prepare?.(path);
      const side = new Side(join(directory, name), path, all);
      run('mkfs.ext4', '-qF', '-m0', '-O', 'has_journal', '-E', 'nodiscard,lazy_itable_init=0', path);
      await side.boot();
      return side;
    };
    const pair = new Pair(directory, await open('writer'), await open('copy'));
    await pair.writer.pool.create(VOLUME, all.volumeBytes);
    return pair;
  }

  get session() {
    return this.writer.daemons.statusOf(VOLUME)?.session;
  }

  /** Begins a log, and resolves when a Lease could mark it. */
  async attach(variant: JournalVariant, { hasCable = false, source = '127.0.0.1', host = '127.0.0.1' } = {}) {
    const log = (this.log = safeSuffix(random, 16));
    const endpoint = await this.copy.logs.open(VOLUME, { log, host, source });
    this.cable?.close();
    this.cable = hasCable ? new Cable(endpoint.port) : undefined;
    const port = (await this.cable?.listen()) ?? endpoint.port;
    const terms = { ...endpoint, port, log, node: 'copy', members: [VOLUME], source, variant };
    await this.writer.daemons.ask(VOLUME, 'attach', terms);
    await this.round();
    await this.trim();
  }

  async snapshot() {
    const number = { term: 1, count: (newestOf(await this.writer.disk.list(VOLUME))?.count ?? 0) + 1 };
    await this.writer.snapshots.take(VOLUME, number);
    return number;
  }

  async round() {
    const { writer, copy } = this;
    const number = await this.snapshot();
    const base = commonNumber(await writer.disk.list(VOLUME), await copy.disk.list(VOLUME));
    await copy.snapshots.receive(VOLUME, number, await writer.snapshots.send(VOLUME, number, base));
    await Promise.all([writer.snapshots.prune(VOLUME), copy.snapshots.prune(VOLUME)]);
    return number;
  }

  /** Tells the daemon of the copy's newest snapshot. */
  async trim(): Promise<void> {
    const number = numberText(newestOf(await this.copy.disk.list(VOLUME)) ?? assert.fail('there is no copy'));
    await eventually('the daemon knows that the snapshot has arrived', 30_000, async () => {
      await this.writer.daemons.ask(VOLUME, 'arrived', { log: this.log, number });
      return this.session?.arrived === number;
    });
  }

  /** Makes the volume at the copy as a takeover by the mark does, and resolves with its path. */
  async takeOver(): Promise<string> {
    const { disk, logs, pool, sizes, snapshots } = this.copy;
    const number = newestOf(await disk.list(VOLUME)) ?? assert.fail('there is no copy');
    const path = (await logs.replay({ volume: VOLUME, number }, this.log)) ?? (await snapshots.pathOf(VOLUME, number));
    if (await pool.find(VOLUME)) await pool.remove(VOLUME);
    await disk.restoreFrom(VOLUME, path, sizes.volumeBytes);
    await logs.unstage(VOLUME);
    return this.copy.subvolume;
  }

  /** The sides lose power at one instant, and boot again. `stopUsers` runs in between. */
  async cutPower(sides: readonly Side[], stopUsers?: () => Promise<void>): Promise<void> {
    const pids = await Promise.all(sides.map((side) => side.pids()));
    for (const pid of pids.flat()) process.kill(pid, 'SIGSTOP');
    await python('-c', SHUT_DOWN, ...sides.map(({ root }) => root));
    // They get their signals first. SQLite would take a directory that it can no longer open for a flushed one.
    const stopping = stopUsers?.();
    for (const pid of pids.flat()) process.kill(pid, 'SIGKILL');
    await stopping;
    for (const [at, side] of sides.entries()) await side.switchOff(pids[at]);
    for (const side of sides) await side.boot();
  }

  async close(): Promise<void> {
    this.cable?.close();
    for (const side of [this.writer, this.copy]) await side.switchOff();
    await eventually('its files are released', 30_000, () => !run('losetup', '-l').includes(this.directory));
    await unmountBelow(this.directory);
    await rm(this.directory, { recursive: true });
  }
}
