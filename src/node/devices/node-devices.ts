/**
 * The kubelet's interface to the devices of this node. On a node without devices this is all that is loaded: two
 * listening sockets and a slow poll of three directories. The first sign of a device loads the rest.
 */
import { once } from 'node:events';
import { watch, type FSWatcher } from 'node:fs';
import { access, chmod, readdir, rm } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import type { Cancel } from '../../base/clock.js';
import { makeDirectories } from '../../base/directories.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import type { Pod, PodStatus } from '../../api/types/core-v1.js';
import type { DeviceCounts, PodDevices } from '../kubelet/pod-devices.js';
import type { ContainerConfig } from '../runtime/runtime.js';
import type { DeviceManager } from './device-manager.js';
import {
  KUBELET_SOCKET,
  PLUGIN_DIRECTORY,
  POD_RESOURCES_DIRECTORY,
  REGISTRY_DIRECTORY,
  type DevicesDeps,
  type DevicesSettings,
} from './settings.js';

const LOOK_MS = 2_000;
const IDLE_LOOK_MS = 10_000;
const MAX_CONNECTIONS = 256;
/** Linux cuts a longer path of a socket short. */
const MAX_SOCKET_PATH = 107;

export class NodeDevices implements PodDevices, Service {
  readonly name = 'devices';
  private manager: DeviceManager | undefined;
  private loading: Promise<DeviceManager> | undefined;
  private looking: Promise<void> | undefined;
  private cancel: Cancel | undefined;
  private watcher: FSWatcher | undefined;
  private isNews = false;
  private stopped = false;
  private readonly servers: Server[] = [];
  private readonly connections = new Set<Socket>();
  private readonly listeners = new Set<(uid: string) => void>();

  constructor(
    private readonly deps: DevicesDeps,
    private readonly settings: DevicesSettings,
  ) {}

  async start(): Promise<void> {
    const { ledgerFile, offers, kubeletDir } = this.settings;
    this.stopped = false;
    const hadDevices = await access(ledgerFile).then(
      () => true,
      () => false,
    );
    if (hadDevices || offers.length > 0) await this.load();
    try {
      await this.listen(PLUGIN_DIRECTORY, 'registration');
      await this.listen(POD_RESOURCES_DIRECTORY, 'podResources');
      await makeDirectories(join(kubeletDir, REGISTRY_DIRECTORY), 0o750);
      this.watcher = watch(join(kubeletDir, REGISTRY_DIRECTORY), { persistent: false }, () => this.lookSoon());
      this.watcher.on('error', () => this.watcher?.close());
    } catch (error) {
      this.deps.log.warn('device plugins cannot register', { directory: kubeletDir, error: errorText(error) });
    }
    this.lookSoon();
    await this.looking;
  }

  async stop(): Promise<void> {
    this.stopped = true;
    this.cancel?.();
    this.watcher?.close();
    for (const socket of this.connections) socket.destroy();
    await Promise.all(this.servers.splice(0).map((server) => once(server.close(), 'close')));
    await this.looking;
    await (await this.loading)?.stop();
    this.loading = this.manager = undefined;
  }

  async prepare(pod: Stored<Pod>): Promise<void> {
    await (await this.managerFor(pod))?.prepare(pod);
  }

  async configure(pod: Stored<Pod>, config: ContainerConfig): Promise<ContainerConfig> {
    return (await this.managerFor(pod))?.configure(pod, config) ?? config;
  }

  async release(uid: string): Promise<void> {
    await this.manager?.release(uid);
  }

  holders(): readonly string[] {
    return this.manager?.holders() ?? [];
  }

  withHealth(pod: Stored<Pod>, status: PodStatus): PodStatus {
    return this.manager?.withHealth(pod, status) ?? status;
  }

  onChange(listener: (uid: string) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  counts(): DeviceCounts {
    return this.manager?.counts() ?? new Map();
  }

  private managerFor({ spec, status }: Pod): Promise<DeviceManager> | undefined {
    const hasClaims = (spec?.resourceClaims ?? []).length > 0 || status?.extendedResourceClaimStatus !== undefined;
    return hasClaims ? this.load() : this.loading;
  }

  private load(): Promise<DeviceManager> {
    const onHealthChange = (uid: string) => this.listeners.forEach((listener) => listener(uid));
    return (this.loading ??= import('./device-manager.js').then(async ({ openDeviceManager }) => {
      this.manager = await openDeviceManager({ ...this.deps, onHealthChange }, this.settings);
      this.deps.onStatusChange();
      this.lookSoon();
      return this.manager;
    }));
  }

  private lookSoon(): void {
    this.isNews = true;
    if (this.looking || this.stopped) return;
    this.isNews = false;
    this.cancel?.();
    this.looking = this.look()
      .catch((error: unknown) => this.deps.log.warn('failed to scan for devices', { error: errorText(error) }))
      .finally(() => {
        this.looking = undefined;
        if (this.isNews) this.lookSoon();
        else if (!this.stopped)
          this.cancel = this.deps.clock.timer(this.manager ? LOOK_MS : IDLE_LOOK_MS, () => this.lookSoon());
      });
  }

  private async look(): Promise<void> {
    if (this.manager) return this.manager.look();
    const { cdiDirectories, kubeletDir, offersCdi } = this.settings;
    for (const directory of [join(kubeletDir, REGISTRY_DIRECTORY), ...(offersCdi ? cdiDirectories : [])]) {
      if ((await readdir(directory).catch(() => [])).length > 0) await this.load();
    }
  }

  private async listen(name: string, api: 'registration' | 'podResources'): Promise<void> {
    const directory = join(this.settings.kubeletDir, name);
    const path = join(directory, KUBELET_SOCKET);
    if (Buffer.byteLength(path) > MAX_SOCKET_PATH) throw new Error(`${path} is too long for a socket`);
    await makeDirectories(directory, 0o750);
    if (await isServed(path)) throw new Error(`another kubelet or agent listens at ${path}`);
    // Plugins register again when their own socket is gone, or when the kubelet's is new.
    for (const entry of await readdir(directory, { withFileTypes: true })) {
      if (entry.isSocket()) await rm(join(directory, entry.name), { force: true });
    }
    const server = createServer((socket) => this.accept(socket, api));
    server.maxConnections = MAX_CONNECTIONS;
    await once(server.listen(path), 'listening');
    this.servers.push(server);
    server.on('error', (error) =>
      this.deps.log.warn('failed to accept a connection', { path, error: errorText(error) }),
    );
    await chmod(path, 0o600);
  }

  /** Loads nothing for a client that only checks that the socket is served. */
  private accept(socket: Socket, api: 'registration' | 'podResources'): void {
    this.connections.add(socket);
    socket.on('error', () => socket.destroy()).on('close', () => this.connections.delete(socket));
    socket.once('readable', () => {
      if (socket.readableLength === 0 || this.stopped) return void socket.destroy();
      void this.load()
        .then((manager) => socket.destroyed || manager.accept(socket, api))
        .catch((error: Error) => socket.destroy(error));
    });
  }
}

function isServed(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on('error', () => resolve(false));
  });
}
