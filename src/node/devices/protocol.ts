/**
 * The kubelet's gRPC interfaces for devices: plugin registration v1, device plugins v1beta1, DRA v1 and v1beta1 with
 * health v1alpha1, and pod resources v1. Numbers are those of the interfaces; what is not used here is left out.
 */
import { MessageTable, type MessageFields } from '../../api/protobuf/message-table.js';

const MESSAGES = {
  Empty: {},
  PluginInfo: { type: [1, 'string'], name: [2, 'string'], endpoint: [3, 'string'], versions: [4, 'string*'] },
  RegistrationStatus: { registered: [1, 'bool'], error: [2, 'string'] },

  Register: { version: [1, 'string'], endpoint: [2, 'string'], resource: [3, 'string'] },
  Options: { preStartRequired: [1, 'bool'], prefers: [2, 'bool'] },
  NumaNode: { id: [1, 'int64'] },
  Topology: { nodes: [1, 'NumaNode*'] },
  Device: { id: [1, 'string'], health: [2, 'string'], topology: [3, 'Topology'] },
  Devices: { devices: [1, 'Device*'] },
  Ids: { ids: [1, 'string*'] },
  IdsByContainer: { containers: [1, 'Ids*'] },
  Choice: { available: [1, 'string*'], required: [2, 'string*'], size: [3, 'int32'] },
  Choices: { containers: [1, 'Choice*'] },
  Mount: { containerPath: [1, 'string'], hostPath: [2, 'string'], readOnly: [3, 'bool'] },
  DeviceSpec: { containerPath: [1, 'string'], hostPath: [2, 'string'], permissions: [3, 'string'] },
  CdiName: { name: [1, 'string'] },
  Allocated: {
    env: [1, 'map'],
    mounts: [2, 'Mount*'],
    devices: [3, 'DeviceSpec*'],
    annotations: [4, 'map'],
    cdi: [5, 'CdiName*'],
  },
  Allocations: { containers: [1, 'Allocated*'] },

  Claim: { namespace: [1, 'string'], uid: [2, 'string'], name: [3, 'string'] },
  Claims: { claims: [1, 'Claim*'] },
  PreparedDevice: { requests: [1, 'string*'], pool: [2, 'string'], device: [3, 'string'], cdi: [4, 'string*'] },
  PreparedClaim: { devices: [1, 'PreparedDevice*'], error: [2, 'string'] },
  PreparedClaims: { claims: [1, 'map:PreparedClaim'] },
  UnpreparedClaim: { error: [1, 'string'] },
  UnpreparedClaims: { claims: [1, 'map:UnpreparedClaim'] },
  DeviceName: { pool: [1, 'string'], device: [2, 'string'] },
  DeviceHealth: {
    device: [1, 'DeviceName'],
    health: [2, 'int32'],
    timeoutSeconds: [4, 'int64'],
    message: [5, 'string'],
  },
  DevicesHealth: { devices: [1, 'DeviceHealth*'] },

  ContainerDevices: { resource: [1, 'string'], ids: [2, 'string*'], topology: [3, 'Topology'] },
  ClaimResource: { cdi: [1, 'CdiName*'], driver: [2, 'string'], pool: [3, 'string'], device: [4, 'string'] },
  DynamicResource: { name: [2, 'string'], namespace: [3, 'string'], resources: [4, 'ClaimResource*'] },
  ContainerResources: { name: [1, 'string'], devices: [2, 'ContainerDevices*'], claims: [5, 'DynamicResource*'] },
  PodResources: { name: [1, 'string'], namespace: [2, 'string'], containers: [3, 'ContainerResources*'] },
  PodsResources: { pods: [1, 'PodResources*'] },
  PodName: { name: [1, 'string'], namespace: [2, 'string'] },
  OnePodResources: { pod: [1, 'PodResources'] },
  AllocatableResources: { devices: [1, 'ContainerDevices*'] },
} as const satisfies Readonly<Record<string, MessageFields>>;

type MessageName = keyof typeof MESSAGES;

export const messages = new MessageTable<MessageName>(MESSAGES);

export interface Method {
  readonly path: string;
  readonly request: MessageName;
  readonly response: MessageName;
}

const service =
  (name: string) =>
  (method: string, request: MessageName, response: MessageName): Method => ({
    path: `/${name}/${method}`,
    request,
    response,
  });

const registration = service('pluginregistration.Registration');
const plugin = service('v1beta1.DevicePlugin');
const lister = service('v1.PodResourcesLister');

export const METHODS = {
  getInfo: registration('GetInfo', 'Empty', 'PluginInfo'),
  notify: registration('NotifyRegistrationStatus', 'RegistrationStatus', 'Empty'),
  register: service('v1beta1.Registration')('Register', 'Register', 'Empty'),
  options: plugin('GetDevicePluginOptions', 'Empty', 'Options'),
  listAndWatch: plugin('ListAndWatch', 'Empty', 'Devices'),
  prefer: plugin('GetPreferredAllocation', 'Choices', 'IdsByContainer'),
  allocate: plugin('Allocate', 'IdsByContainer', 'Allocations'),
  preStart: plugin('PreStartContainer', 'Ids', 'Empty'),
  watchHealth: service('v1alpha1.DRAResourceHealth')('NodeWatchResources', 'Empty', 'DevicesHealth'),
  listPods: lister('List', 'Empty', 'PodsResources'),
  getPod: lister('Get', 'PodName', 'OnePodResources'),
  allocatable: lister('GetAllocatableResources', 'Empty', 'AllocatableResources'),
} as const;

/** Newest first. A driver names them as `v1.DRAPlugin`. */
export const DRA_VERSIONS = ['v1', 'v1beta1'] as const;

export function draMethods(version: (typeof DRA_VERSIONS)[number]) {
  const driver = service(`k8s.io.kubelet.pkg.apis.dra.${version}.DRAPlugin`);
  return {
    prepare: driver('NodePrepareResources', 'Claims', 'PreparedClaims'),
    unprepare: driver('NodeUnprepareResources', 'Claims', 'UnpreparedClaims'),
  };
}
