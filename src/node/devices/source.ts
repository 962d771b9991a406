/** Where the devices of one extended resource come from: a device plugin, a CDI file or the agent's settings. */
import type { DeviceNode } from '../runtime/device-grants.js';

/** What a container needs to use some devices. */
export interface Grant {
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: readonly { readonly hostPath: string; readonly containerPath: string; readonly readOnly: boolean }[];
  readonly nodes: readonly DeviceNode[];
  readonly groups: readonly number[];
  readonly annotations: Readonly<Record<string, string>>;
  /** Qualified names of CDI devices. */
  readonly cdi: readonly string[];
}

export const NO_GRANT: Grant = { env: {}, mounts: [], nodes: [], groups: [], annotations: {}, cdi: [] };

export interface DeviceState {
  readonly healthy: boolean;
  readonly numaNodes?: readonly number[];
}

export interface DeviceSource {
  /** The devices by id. */
  readonly devices: ReadonlyMap<string, DeviceState>;
  /** A plugin's grants are valid until the machine reboots; other sources are queried at each start of a container. */
  readonly isPlugin: boolean;
  /** The `size` devices that work best together; may be empty, and is only advice. */
  prefer?(available: readonly string[], required: readonly string[], size: number): Promise<readonly string[]>;
  allocate(ids: readonly string[]): Promise<Grant>;
  /** Called before each start of a container that has these devices. */
  preStart?(ids: readonly string[]): Promise<void>;
}
