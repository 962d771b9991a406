/** The device plugins that have registered. A plugin is there for as long as its `ListAndWatch` stream is. */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { isExtendedResource } from '../../api/devices/extended-resources.js';
import type { DeviceNode } from '../runtime/device-grants.js';
import { METHODS, type Method } from './protocol.js';
import { call, stream } from './rpc.js';
import type { DeviceSource, DeviceState, Grant } from './source.js';

const VERSION = 'v1beta1';
const CALL_MS = 30_000;
const MAX_PLUGINS = 128;
const MAX_DEVICES = 65_536;
/** Plugins from before the field for CDI devices name them in such annotations. */
const CDI_ANNOTATION = 'cdi.k8s.io/';

interface Deps {
  readonly clock: Clock;
  readonly log: Logger;
  /** A plugin's devices have changed, or it is gone. */
  readonly onChange: () => void;
}

interface Listed {
  readonly id: string;
  readonly health: string;
  readonly topology: { readonly nodes: readonly { readonly id: number }[] } | null;
}

interface Allocated extends Pick<Grant, 'env' | 'mounts' | 'annotations'> {
  readonly devices: readonly DeviceNode[];
  readonly cdi: readonly { readonly name: string }[];
}

class DevicePlugin implements DeviceSource {
  readonly isPlugin = true;
  readonly abort = new AbortController();
  devices: ReadonlyMap<string, DeviceState> = new Map();
  hasListed = false;
  options = { preStartRequired: false, prefers: false };

  constructor(
    private readonly clock: Clock,
    readonly socket: string,
  ) {}

  call<T>(method: Method, content: object): Promise<T> {
    return call<T>(this.socket, method, content, { clock: this.clock, timeoutMs: CALL_MS, signal: this.abort.signal });
  }

  async prefer(available: readonly string[], required: readonly string[], size: number): Promise<readonly string[]> {
    if (!this.options.prefers) return [];
    const request = { containers: [{ available, required, size }] };
    const { containers } = await this.call<{ containers: { ids: string[] }[] }>(METHODS.prefer, request);
    return containers[0]?.ids ?? [];
  }

  async allocate(ids: readonly string[]): Promise<Grant> {
    const { containers } = await this.call<{ containers: Allocated[] }>(METHODS.allocate, { containers: [{ ids }] });
    if (!containers[0]) throw new Error('the device plugin answered for no container');
    const { env, mounts, devices, annotations, cdi } = containers[0];
    const notes = Object.entries(annotations);
    const annotated = notes.flatMap(([key, names]) => (key.startsWith(CDI_ANNOTATION) ? names.split(',') : []));
    return {
      env,
      mounts,
      nodes: devices.map(({ hostPath, containerPath, permissions }) => ({
        hostPath,
        containerPath: containerPath || hostPath,
        permissions: permissions || 'rwm',
      })),
      groups: [],
      annotations: Object.fromEntries(notes.filter(([key]) => !key.startsWith(CDI_ANNOTATION))),
      cdi: [...cdi.map(({ name }) => name), ...annotated],
    };
  }

  async preStart(ids: readonly string[]): Promise<void> {
    if (this.options.preStartRequired) await this.call(METHODS.preStart, { ids });
  }
}

export class DevicePlugins {
  private readonly plugins = new Map<string, DevicePlugin>();
  private readonly watches = new Set<Promise<void>>();
  private stopped = false;

  constructor(private readonly deps: Deps) {}

  /** The plugins that have listed their devices, by resource. */
  sources(): [string, DeviceSource][] {
    return [...this.plugins].filter(([, { hasListed }]) => hasListed);
  }

  hasSocket(socket: string): boolean {
    return [...this.plugins.values()].some((plugin) => plugin.socket === socket);
  }

  /** Replaces an earlier plugin of the resource. Throws why it is refused. */
  async register(resource: string, socket: string, versions: readonly string[]): Promise<void> {
    if (!versions.includes(VERSION)) {
      throw new Error(`device plugin API version "${versions.join(', ')}" is not supported: use ${VERSION}`);
    }
    if (!isExtendedResource(resource)) throw new Error(`the resource name "${resource}" is invalid`);
    if (this.stopped) throw new Error('the agent is stopping');
    if (this.plugins.size >= MAX_PLUGINS && !this.plugins.has(resource)) {
      throw new Error(`this node has ${MAX_PLUGINS} device plugins already`);
    }
    const plugin = new DevicePlugin(this.deps.clock, socket);
    this.plugins.get(resource)?.abort.abort();
    this.plugins.set(resource, plugin);
    try {
      plugin.options = await plugin.call(METHODS.options, {});
    } catch (error) {
      this.remove(resource, plugin);
      throw new Error(`failed to get the device plugin's options: ${errorText(error)}`, { cause: error });
    }
    this.deps.log.info('a device plugin registered', { resource, socket });
    const watch = this.watch(resource, plugin).finally(() => this.watches.delete(watch));
    this.watches.add(watch);
  }

  async stop(): Promise<void> {
    this.stopped = true;
    for (const { abort } of this.plugins.values()) abort.abort();
    await Promise.all(this.watches);
  }

  private async watch(resource: string, plugin: DevicePlugin): Promise<void> {
    const { signal } = plugin.abort;
    let why = 'it ended its stream';
    try {
      for await (const { devices } of stream<{ devices: Listed[] }>(plugin.socket, METHODS.listAndWatch, signal)) {
        if (devices.length > MAX_DEVICES) throw new Error(`it lists more than ${MAX_DEVICES} devices`);
        plugin.devices = new Map(devices.map((device) => [device.id, stateOf(device)]));
        plugin.hasListed = true;
        this.deps.onChange();
      }
    } catch (error) {
      why = errorText(error);
    }
    if (!signal.aborted) this.deps.log.warn('a device plugin is gone', { resource, error: why });
    this.remove(resource, plugin);
  }

  private remove(resource: string, plugin: DevicePlugin): void {
    plugin.abort.abort();
    if (this.plugins.get(resource) !== plugin || this.stopped) return;
    this.plugins.delete(resource);
    this.deps.onChange();
  }
}

const stateOf = ({ health, topology }: Listed): DeviceState => ({
  healthy: health === 'Healthy',
  numaNodes: topology?.nodes.map(({ id }) => id) ?? [],
});
