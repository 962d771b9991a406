/**
 * The messages of the Container Storage Interface (version 1) that a node sends and receives, and those by which
 * drivers register with it. Numbers and names are those of the specification. As always in protocol buffers, unlisted
 * fields are ignored.
 */
import { MessageTable, type MessageFields } from '../../api/protobuf/message-table.js';

const MESSAGES = {
  Empty: {},
  Capability: { block: [1, 'Empty'], mount: [2, 'MountVolume'], accessMode: [3, 'AccessMode'] },
  MountVolume: { fsType: [1, 'string'], mountFlags: [2, 'string*'], volumeMountGroup: [3, 'string'] },
  AccessMode: { mode: [1, 'int32'] },
  CapacityRange: { requiredBytes: [1, 'int64'], limitBytes: [2, 'int64'] },
  Topology: { segments: [1, 'map'] },
  PluginInfo: { type: [1, 'string'], name: [2, 'string'], endpoint: [3, 'string'], supportedVersions: [4, 'string*'] },
  RegistrationStatus: { pluginRegistered: [1, 'bool'], error: [2, 'string'] },
  NodeInfo: { nodeId: [1, 'string'], maxVolumesPerNode: [2, 'int64'], accessibleTopology: [3, 'Topology'] },
  NodeCapabilities: { capabilities: [1, 'NodeCapability*'] },
  NodeCapability: { rpc: [1, 'AccessMode'] },
  StageRequest: {
    volumeId: [1, 'string'],
    publishContext: [2, 'map'],
    stagingTargetPath: [3, 'string'],
    volumeCapability: [4, 'Capability'],
    secrets: [5, 'map'],
    volumeContext: [6, 'map'],
  },
  UnstageRequest: { volumeId: [1, 'string'], stagingTargetPath: [2, 'string'] },
  PublishRequest: {
    volumeId: [1, 'string'],
    publishContext: [2, 'map'],
    stagingTargetPath: [3, 'string'],
    targetPath: [4, 'string'],
    volumeCapability: [5, 'Capability'],
    readonly: [6, 'bool'],
    secrets: [7, 'map'],
    volumeContext: [8, 'map'],
  },
  UnpublishRequest: { volumeId: [1, 'string'], targetPath: [2, 'string'] },
  ExpandRequest: {
    volumeId: [1, 'string'],
    volumePath: [2, 'string'],
    capacityRange: [3, 'CapacityRange'],
    stagingTargetPath: [4, 'string'],
    volumeCapability: [5, 'Capability'],
    secrets: [6, 'map'],
  },
  ExpandResponse: { capacityBytes: [1, 'int64'] },
  StatsRequest: { volumeId: [1, 'string'], volumePath: [2, 'string'], stagingTargetPath: [3, 'string'] },
  StatsResponse: { usage: [1, 'Usage*'] },
  Usage: { available: [1, 'int64'], total: [2, 'int64'], used: [3, 'int64'], unit: [4, 'int32'] },
} as const satisfies Readonly<Record<string, MessageFields>>;

export type MessageName = keyof typeof MESSAGES;

const table = new MessageTable<MessageName>(MESSAGES);

export const encode = (name: MessageName, content: object): Buffer => table.encode(name, content);
export const decode = <T>(name: MessageName, bytes: Uint8Array): T => table.decode<T>(name, bytes);
