/** What the node's devices are given, and where plugins expect the kubelet. */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Offer } from './offers.js';

/** Below the kubelet's directory. */
export const PLUGIN_DIRECTORY = 'device-plugins';
export const REGISTRY_DIRECTORY = 'plugins_registry';
export const POD_RESOURCES_DIRECTORY = 'pod-resources';
export const KUBELET_SOCKET = 'kubelet.sock';

export const CDI_DIRECTORIES = ['/etc/cdi', '/var/run/cdi'];

export interface DevicesDeps {
  readonly client: Pick<Client, 'get' | 'list' | 'delete'>;
  readonly clock: Clock;
  readonly log: Logger;
  /** The pods that may still run something here. */
  readonly pods: () => readonly Stored<Pod>[];
  /** The Node's extended resources have changed. */
  readonly onStatusChange: () => void;
  /** Records a warning on the Node. */
  readonly nodeEvent: (reason: string, message: string) => void;
}

export interface DevicesSettings {
  readonly nodeName: string;
  readonly bootId: string;
  readonly ledgerFile: string;
  readonly kubeletDir: string;
  readonly offers: readonly Offer[];
  /** The first is the administrator's; later ones override it. */
  readonly cdiDirectories: readonly string[];
  /** Whether the devices of CDI files are offered as extended resources. */
  readonly offersCdi: boolean;
}
