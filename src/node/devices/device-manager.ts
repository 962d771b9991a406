/**
 * Assembles this folder's parts on a node that has devices. It is level-triggered: {@link DeviceManager.look} reads
 * everything again.
 */
import type { Socket } from 'node:net';
import { basename, join } from 'node:path';
import { errorText } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { deviceIdOf } from '../../api/devices/claims.js';
import type { ContainerStatus, Pod, PodStatus, ResourceStatus } from '../../api/types/core-v1.js';
import type { DeviceCounts } from '../kubelet/pod-devices.js';
import type { ContainerConfig } from '../runtime/runtime.js';
import { Allocator } from './allocator.js';
import { CdiRegistry } from './cdi-registry.js';
import { withGrants } from './container-edits.js';
import { DevicePlugins } from './device-plugins.js';
import { DraClaims } from './dra-claims.js';
import { DraDrivers } from './dra-drivers.js';
import { Inventory } from './inventory.js';
import { Ledger } from './ledger.js';
import { sourcesOfCdi, sourcesOfOffers } from './local-devices.js';
import { PLUGIN_DIRECTORY, REGISTRY_DIRECTORY, type DevicesDeps, type DevicesSettings } from './settings.js';
import { PluginRegistry, type PluginHandler } from './plugin-registry.js';
import { podResourcesServer } from './pod-resources.js';
import { METHODS } from './protocol.js';
import { RpcServer } from './rpc.js';
import type { DeviceSource } from './source.js';
import { Turns } from './turns.js';

type Deps = DevicesDeps & { readonly onHealthChange: (uid: string) => void };

export async function openDeviceManager(deps: Deps, settings: DevicesSettings): Promise<DeviceManager> {
  const ledger = new Ledger(settings.ledgerFile, deps.log);
  await ledger.load();
  const manager = new DeviceManager(deps, settings, ledger);
  await manager.look();
  return manager;
}

export class DeviceManager {
  private readonly cdi: CdiRegistry;
  private readonly plugins: DevicePlugins;
  private readonly drivers: DraDrivers;
  private readonly registry: PluginRegistry;
  private readonly inventory: Inventory;
  private readonly allocator: Allocator;
  private readonly claims: DraClaims;
  private readonly turns = new Turns();
  private readonly servers: { registration?: RpcServer; podResources?: RpcServer } = {};
  private local: ReadonlyMap<string, DeviceSource> = new Map();
  private isSweeping = false;
  private reported = { counts: '', health: '' };

  constructor(
    private readonly deps: Deps,
    private readonly settings: DevicesSettings,
    private readonly ledger: Ledger,
  ) {
    const { bootId, nodeName, kubeletDir } = settings;
    const onChange = () => this.changed();
    this.cdi = new CdiRegistry(settings.cdiDirectories, (message) => {
      deps.log.warn(message);
      deps.nodeEvent('InvalidCDIFile', message);
    });
    const plugins = new DevicePlugins({ ...deps, onChange });
    const drivers = new DraDrivers({ ...deps, ledger, nodeName, onChange });
    const devicePlugin: PluginHandler = {
      register: ({ name, endpoint, versions }) => plugins.register(name, endpoint, versions),
      isRegistered: ({ endpoint }) => plugins.hasSocket(endpoint),
    };
    const handlers = new Map([
      ['DevicePlugin', devicePlugin],
      ['DRAPlugin', drivers],
    ]);
    this.plugins = plugins;
    this.drivers = drivers;
    this.registry = new PluginRegistry(deps, join(kubeletDir, REGISTRY_DIRECTORY), handlers);
    this.inventory = new Inventory(deps.clock, ledger);
    this.allocator = new Allocator({ ledger, bootId, sourceOf: (resource) => this.inventory.sources.get(resource) });
    this.claims = new DraClaims({ client: deps.client, ledger, drivers, bootId });
  }

  look(): Promise<void> {
    return this.turns.run('look', async () => {
      await this.registry.look();
      await this.cdi.refresh();
      this.local = new Map([...(await this.cdiSources()), ...(await sourcesOfOffers(this.settings.offers))]);
      this.changed();
      this.sweep();
    });
  }

  async stop(): Promise<void> {
    for (const server of Object.values(this.servers)) server.close();
    await Promise.all([this.registry.stop(), this.plugins.stop()]);
    await this.drivers.stop();
    await this.turns.idle();
  }

  accept(socket: Socket, api: 'registration' | 'podResources'): void {
    const { ledger, claims } = this;
    this.servers[api] ??=
      api === 'registration'
        ? this.registrationServer()
        : podResourcesServer({ pods: this.deps.pods, ledger, claims, sources: () => this.inventory.sources });
    this.servers[api].accept(socket);
  }

  async prepare(pod: Stored<Pod>): Promise<void> {
    await this.allocator.prepare(pod);
    await this.claims.prepare(pod);
  }

  async configure(pod: Stored<Pod>, config: ContainerConfig): Promise<ContainerConfig> {
    // A sandbox without a process of its own outlives a reboot; what drivers prepared does not.
    await this.claims.prepare(pod);
    // A device that was plugged in again may have another name.
    if (this.ledger.allocations.some((one) => one.pod === pod.metadata.uid && !one.answer)) await this.look();
    const grants = await this.allocator.grantsFor(pod, config.name);
    const prepared = this.claims.ofContainer(pod, config.name).flatMap((claim) => claim.prepared);
    const names = [...grants, ...prepared].flatMap(({ cdi }) => cdi);
    return grants.length + names.length === 0 ? config : withGrants(config, grants, await this.cdi.resolve(names));
  }

  async release(uid: string): Promise<void> {
    await this.allocator.release(uid);
    await this.claims.release(uid);
  }

  holders(): string[] {
    const { allocations, claims } = this.ledger;
    return [...new Set([...allocations.map(({ pod }) => pod), ...claims.flatMap(({ pods }) => pods)])];
  }

  counts(): DeviceCounts {
    return this.inventory.counts();
  }

  withHealth(pod: Stored<Pod>, status: PodStatus): PodStatus {
    if (!this.holders().includes(pod.metadata.uid)) return status;
    const add = (container: ContainerStatus): ContainerStatus => {
      const allocatedResourcesStatus = this.healthOf(pod, container.name);
      return allocatedResourcesStatus.length > 0 ? { ...container, allocatedResourcesStatus } : container;
    };
    const { containerStatuses, initContainerStatuses } = status;
    return {
      ...status,
      ...(containerStatuses ? { containerStatuses: containerStatuses.map(add) } : {}),
      ...(initContainerStatuses ? { initContainerStatuses: initContainerStatuses.map(add) } : {}),
    };
  }

  private healthOf(pod: Stored<Pod>, container: string): ResourceStatus[] {
    const allocations = this.ledger.allocations.filter(
      (one) => one.pod === pod.metadata.uid && one.container === container,
    );
    const byName = new Map<string, NonNullable<ResourceStatus['resources']>>();
    for (const { resource, ids } of allocations) {
      byName.set(
        resource,
        ids.map((resourceID) => ({ resourceID, health: this.deviceHealth(resource, resourceID) })),
      );
    }
    for (const { statusName, devices } of this.claims.ofContainer(pod, container)) {
      const byId = new Map(devices.map((device) => [deviceIdOf(device), this.drivers.healthOf(device)]));
      const resources = Array.from(byId, ([resourceID, health]) => ({ resourceID, ...health }));
      if (resources.length > 0) byName.set(statusName, resources);
    }
    return Array.from(byName, ([name, resources]) => ({ name, resources })).sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  private deviceHealth(resource: string, id: string): 'Healthy' | 'Unhealthy' | 'Unknown' {
    const source = this.inventory.sources.get(resource);
    if (!source) return 'Unknown';
    return source.devices.get(id)?.healthy ? 'Healthy' : 'Unhealthy';
  }

  private registrationServer(): RpcServer {
    const register = async ({ version, endpoint, resource }: Record<'version' | 'endpoint' | 'resource', string>) => {
      if (basename(endpoint) !== endpoint) throw new Error('the endpoint must be a file beside kubelet.sock');
      await this.plugins.register(resource, join(this.settings.kubeletDir, PLUGIN_DIRECTORY, endpoint), [version]);
      return {};
    };
    return new RpcServer().handle(METHODS.register, register);
  }

  /** A DRA driver of the same vendor hands out the same hardware. */
  private async cdiSources(): Promise<Map<string, DeviceSource>> {
    const { offersCdi, cdiDirectories } = this.settings;
    const isManaged = (vendor: string) => this.ledger.drivers.some((driver) => `.${driver}`.endsWith(`.${vendor}`));
    const devices = this.cdi.devices().filter(({ file }) => offersCdi && !isManaged(file.kind.split('/')[0] ?? ''));
    return sourcesOfCdi(devices, cdiDirectories[0] ?? '');
  }

  /** Runs separately from the check, because the API may be unreachable. */
  private sweep(): void {
    if (this.isSweeping) return;
    this.isSweeping = true;
    void this.turns
      .run('sweep', () => this.drivers.sweep())
      .catch((error: unknown) => this.deps.log.warn('failed to delete ResourceSlices', { error: errorText(error) }))
      .finally(() => (this.isSweeping = false));
  }

  private changed(): void {
    const { ledger, deps } = this;
    this.inventory.update(this.local, this.plugins.sources());
    const counts = JSON.stringify([...this.counts()]);
    const health = JSON.stringify([
      ledger.allocations.map(({ resource, ids }) => ids.map((id) => this.deviceHealth(resource, id))),
      ledger.claims.map(({ devices }) => devices.map((device) => this.drivers.healthOf(device))),
    ]);
    const { reported } = this;
    this.reported = { counts, health };
    if (health !== reported.health) for (const uid of this.holders()) deps.onHealthChange(uid);
    if (counts === reported.counts) return;
    deps.onStatusChange();
    void this.turns
      .run('save', () => ledger.save())
      .catch((error: unknown) => deps.log.warn("failed to record the node's devices", { error: errorText(error) }));
  }
}
