/**
 * The CSI drivers on this machine. Each puts a socket into `plugins_registry`, as it does for upstream's kubelet; it is
 * asked who it is, and whoever looks for it finds where it answers. What the cluster is to know goes into the CSINode
 * of this machine and into labels of its Node.
 *
 * Level-triggered: the directory is looked at again and again. A driver whose socket has gone is unknown from then on.
 */
import { watch, type FSWatcher } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../../base/clock.js';
import { makeDirectories } from '../../base/directories.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { fallBackOn } from '../../base/expected-errors.js';
import { callDriver, METHODS } from './csi-client.js';

export interface CsiDriver {
  readonly name: string;
  /** Socket of its node service. */
  readonly endpoint: string;
  readonly nodeId: string;
  /** 0: as many as there are. */
  readonly maxVolumes: number;
  readonly topology: Readonly<Record<string, string>>;
  readonly can: Readonly<Record<keyof typeof RPC, boolean>>;
}

export interface DriverRegistryDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** Publishes the list of drivers to the cluster. It throws on failure, and is then retried. */
  readonly publish: (drivers: readonly CsiDriver[]) => Promise<void>;
  /** The interval at which a driver wants to be polled for the node's volume limit; undefined for never. */
  readonly updatePeriodMs?: (driver: string) => Promise<number | undefined>;
}

const LOOK_MS = 1_000;
/** The scan interval while no driver is known and the watcher reports no change. */
const UNTOLD_MS = 10_000;
/** The retry delay for a driver that did not respond. */
const RETRY_MS = 5_000;
/** The shortest period that a CSIDriver can ask for. */
const PERIODS_MS = 10_000;
const CALL_MS = 10_000;
const RPC = { stage: 1, stats: 2, expand: 3, multiWriter: 5, group: 6 } as const;

interface Known {
  /** A socket recreated is another driver. */
  readonly identity: string;
  readonly driver: CsiDriver | undefined;
  readonly againMs: number;
  /** When the driver last described the node. */
  readonly askedMs: number;
}

/** An agent without root cannot look into the kubelet's directory. */
const UNREACHABLE = ['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP'];

export class DriverRegistry implements Service {
  readonly name = 'volumes/csi-drivers';
  private readonly sockets = new Map<string, Known>();
  private published = '';
  private cancel: Cancel | undefined;
  private looking: Promise<void> | undefined;
  private turn: Promise<void> = Promise.resolve();
  private watcher: FSWatcher | undefined;
  /** Whether the directory has changed since the last scan. */
  private isNews = true;
  private lookedMs = 0;
  private periodsReadMs = -Infinity;

  constructor(
    private readonly deps: DriverRegistryDeps,
    private readonly directory: string,
  ) {}

  async start(): Promise<void> {
    await makeDirectories(this.directory, 0o750).catch((error: unknown) =>
      this.deps.log.warn('cannot set up the CSI plugin registry', {
        directory: this.directory,
        error: errorText(error),
      }),
    );
    try {
      this.watcher = watch(this.directory, { persistent: false }, () => (this.isNews = true));
      this.watcher.on('error', () => {
        this.watcher?.close();
        this.watcher = undefined;
      });
    } catch (error) {
      this.deps.log.debug('cannot watch for CSI drivers, polling instead', { error: errorText(error) });
    }
    this.cancel = this.deps.clock.interval(LOOK_MS, () => {
      // Most machines have no driver, and the watcher reports the first one.
      const now = this.deps.clock.monotonicMs();
      if (this.watcher && !this.isNews && this.sockets.size === 0 && now - this.lookedMs < UNTOLD_MS) return;
      this.isNews = false;
      this.lookedMs = now;
      this.looking ??= this.look()
        .catch((error: unknown) => this.deps.log.warn('failed to scan for CSI drivers', { error: errorText(error) }))
        .finally(() => (this.looking = undefined));
    });
  }

  async stop(): Promise<void> {
    this.cancel?.();
    this.watcher?.close();
    await this.looking;
  }

  find(name: string): CsiDriver | undefined {
    return this.drivers().find((driver) => driver.name === name);
  }

  drivers(): readonly CsiDriver[] {
    return [...this.sockets.values()].flatMap(({ driver }) => driver ?? []);
  }

  /** Scans once, after any scan in progress, so that a driver is notified of its registration only once. */
  look(): Promise<void> {
    const mine = this.turn.then(() => this.lookNow());
    // error-exempt: the caller gets it.
    this.turn = mine.catch(() => undefined);
    return mine;
  }

  private async lookNow(): Promise<void> {
    const present = await this.present();
    for (const path of this.sockets.keys()) if (!present.has(path)) this.sockets.delete(path);
    const now = this.deps.clock.monotonicMs();
    for (const [path, identity] of present) {
      const known = this.sockets.get(path);
      if (known?.identity === identity && (known.driver || now < known.againMs)) continue;
      this.sockets.set(path, { identity, driver: await this.ask(path), againMs: now + RETRY_MS, askedMs: now });
    }
    await this.updateLimits(now);
    const state = JSON.stringify(this.drivers());
    if (state === this.published) return;
    await this.deps.publish(this.drivers());
    this.published = state;
  }

  /** A failure keeps the last limit. */
  private async updateLimits(now: number): Promise<void> {
    if (now - this.periodsReadMs < PERIODS_MS) return;
    this.periodsReadMs = now;
    for (const [path, known] of this.sockets) {
      const { driver, askedMs } = known;
      if (driver === undefined || askedMs === now) continue;
      try {
        if (now - askedMs < ((await this.deps.updatePeriodMs?.(driver.name)) ?? Infinity)) continue;
        const { maxVolumes } = await this.describe(driver.name, driver.endpoint);
        this.sockets.set(path, { ...known, driver: { ...driver, maxVolumes }, askedMs: now });
      } catch (error) {
        this.deps.log.warn("cannot update a CSI driver's volume limit", {
          driver: driver.name,
          error: errorText(error),
        });
      }
    }
  }

  private async present(): Promise<Map<string, string>> {
    const found = new Map<string, string>();
    for (const name of await readdir(this.directory).catch(fallBackOn(UNREACHABLE, []))) {
      const path = join(this.directory, name);
      const file = await stat(path).catch(fallBackOn(UNREACHABLE, undefined));
      if (file?.isSocket()) found.set(path, `${file.ino} ${file.ctimeMs}`);
    }
    return found;
  }

  private async ask(path: string): Promise<CsiDriver | undefined> {
    const { clock, log } = this.deps;
    try {
      const info = await callDriver<{ type: string; name: string; endpoint: string; supportedVersions: string[] }>(
        clock,
        path,
        METHODS.getInfo,
        {},
        CALL_MS,
      );
      // Device plugins register in the same place, and are none of ours.
      if (info.type !== 'CSIPlugin') return undefined;
      const endpoint = info.endpoint || path;
      try {
        if (!info.supportedVersions.some((version) => /^v?1\./.test(version))) {
          throw new Error(`the driver supports CSI ${info.supportedVersions.join(', ')}, but this node needs 1.x`);
        }
        const driver = await this.describe(info.name, endpoint);
        await callDriver(clock, path, METHODS.notify, { pluginRegistered: true }, CALL_MS);
        log.info('a CSI driver registered', { driver: driver.name, endpoint });
        return driver;
      } catch (error) {
        await callDriver(clock, path, METHODS.notify, { pluginRegistered: false, error: errorText(error) }, CALL_MS);
        throw error;
      }
    } catch (error) {
      log.warn('a CSI driver was not registered; trying again', { socket: path, error: errorText(error) });
      return undefined;
    }
  }

  private async describe(name: string, endpoint: string): Promise<CsiDriver> {
    const { clock } = this.deps;
    const node = await callDriver<{
      nodeId: string;
      maxVolumesPerNode: number;
      accessibleTopology: { segments: Record<string, string> } | null;
    }>(clock, endpoint, METHODS.nodeInfo, {}, CALL_MS);
    const { capabilities } = await callDriver<{ capabilities: { rpc: { mode: number } | null }[] }>(
      clock,
      endpoint,
      METHODS.capabilities,
      {},
      CALL_MS,
    );
    const has = (type: number) => capabilities.some(({ rpc }) => rpc?.mode === type);
    return {
      name,
      endpoint,
      nodeId: node.nodeId,
      maxVolumes: node.maxVolumesPerNode,
      topology: node.accessibleTopology?.segments ?? {},
      can: {
        stage: has(RPC.stage),
        stats: has(RPC.stats),
        expand: has(RPC.expand),
        multiWriter: has(RPC.multiWriter),
        group: has(RPC.group),
      },
    };
  }
}
