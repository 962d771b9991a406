/**
 * The requests and responses of containerd's API (version 1, since containerd 1.2). Numbers and names are those of its
 * interface; what is not used here is omitted.
 */
import { stringifyJson } from '../../../base/json.js';
import { MessageTable, type MessageFields } from '../../../api/protobuf/message-table.js';

const MESSAGES = {
  Empty: {},
  Any: { typeUrl: [1, 'string'], value: [2, 'bytes'] },
  Timestamp: { seconds: [1, 'int64'], nanos: [2, 'int32'] },
  Descriptor: { mediaType: [1, 'string'], digest: [2, 'string'], size: [3, 'int64'], annotations: [5, 'map'] },
  Mount: { type: [1, 'string'], source: [2, 'string'], target: [3, 'string'], options: [4, 'string*'] },
  Version: { version: [1, 'string'] },
  Plugin: { id: [2, 'string'], exports: [5, 'map'] },
  Plugins: { plugins: [1, 'Plugin*'] },

  Runtime: { name: [1, 'string'], options: [2, 'Any'] },
  RuncOptions: { ioUid: [4, 'uint32'], ioGid: [5, 'uint32'], binaryName: [6, 'string'], systemdCgroup: [9, 'bool'] },
  Container: {
    id: [1, 'string'],
    labels: [2, 'map'],
    image: [3, 'string'],
    runtime: [4, 'Runtime'],
    spec: [5, 'Any'],
    snapshotter: [6, 'string'],
    snapshotKey: [7, 'string'],
    createdAt: [8, 'Timestamp'],
    extensions: [10, 'map:Any'],
  },
  ContainerMessage: { container: [1, 'Container'] },
  Containers: { containers: [1, 'Container*'] },
  Filters: { filters: [1, 'string*'] },
  Id: { id: [1, 'string'] },

  CreateTask: {
    containerId: [1, 'string'],
    rootfs: [3, 'Mount*'],
    stdin: [4, 'string'],
    stdout: [5, 'string'],
    stderr: [6, 'string'],
    terminal: [7, 'bool'],
  },
  CreatedTask: { containerId: [1, 'string'], pid: [2, 'uint32'] },
  ProcessRef: { containerId: [1, 'string'], execId: [2, 'string'] },
  Pid: { pid: [1, 'uint32'] },
  Ended: { id: [1, 'string'], pid: [2, 'uint32'], exitStatus: [3, 'uint32'], exitedAt: [4, 'Timestamp'] },
  Waited: { exitStatus: [1, 'uint32'], exitedAt: [2, 'Timestamp'] },
  Process: {
    containerId: [1, 'string'],
    /** The container's, in lists. */
    id: [2, 'string'],
    pid: [3, 'uint32'],
    status: [4, 'int32'],
    exitStatus: [9, 'uint32'],
    exitedAt: [10, 'Timestamp'],
  },
  Tasks: { tasks: [1, 'Process*'] },
  Kill: { containerId: [1, 'string'], execId: [2, 'string'], signal: [3, 'uint32'], all: [4, 'bool'] },
  UpdateTask: { containerId: [1, 'string'], resources: [2, 'Any'] },
  Exec: {
    containerId: [1, 'string'],
    stdin: [2, 'string'],
    stdout: [3, 'string'],
    stderr: [4, 'string'],
    terminal: [5, 'bool'],
    spec: [6, 'Any'],
    execId: [7, 'string'],
  },
  Resize: { containerId: [1, 'string'], execId: [2, 'string'], width: [3, 'uint32'], height: [4, 'uint32'] },
  CloseIo: { containerId: [1, 'string'], execId: [2, 'string'], stdin: [3, 'bool'] },

  Snapshot: { snapshotter: [1, 'string'], key: [2, 'string'], parent: [3, 'string'], labels: [4, 'map'] },
  Mounts: { mounts: [1, 'Mount*'] },
  CommitSnapshot: { snapshotter: [1, 'string'], name: [2, 'string'], key: [3, 'string'], labels: [4, 'map'] },
  Usage: { size: [1, 'int64'], inodes: [2, 'int64'] },
  Apply: { diff: [1, 'Descriptor'], mounts: [2, 'Mount*'] },
  Applied: { applied: [1, 'Descriptor'] },

  Image: { name: [1, 'string'], labels: [2, 'map'], target: [3, 'Descriptor'], createdAt: [7, 'Timestamp'] },
  ImageMessage: { image: [1, 'Image'] },
  Images: { images: [1, 'Image*'] },
  DeleteImage: { name: [1, 'string'], sync: [2, 'bool'] },

  ReadContent: { digest: [1, 'string'], offset: [2, 'int64'], size: [3, 'int64'] },
  ContentPiece: { offset: [1, 'int64'], data: [2, 'bytes'] },
  WriteContent: {
    action: [1, 'int32'],
    ref: [2, 'string'],
    total: [3, 'int64'],
    expected: [4, 'string'],
    offset: [5, 'int64'],
    data: [6, 'bytes'],
    labels: [7, 'map'],
  },
  WrittenContent: { action: [1, 'int32'], offset: [4, 'int64'], total: [5, 'int64'], digest: [6, 'string'] },
  ContentInfo: { digest: [1, 'string'], size: [2, 'int64'], labels: [5, 'map'] },
  FieldMask: { paths: [1, 'string*'] },
  UpdateContent: { info: [1, 'ContentInfo'], updateMask: [2, 'FieldMask'] },
  Lease: { id: [1, 'string'], labels: [3, 'map'] },

  Envelope: { namespace: [2, 'string'], topic: [3, 'string'], event: [4, 'Any'] },
  TaskExit: {
    containerId: [1, 'string'],
    id: [2, 'string'],
    pid: [3, 'uint32'],
    exitStatus: [4, 'uint32'],
    exitedAt: [5, 'Timestamp'],
  },
} as const satisfies Readonly<Record<string, MessageFields>>;

export type MessageName = keyof typeof MESSAGES;

export const messages = new MessageTable<MessageName>(MESSAGES);

export interface Method {
  readonly path: string;
  readonly request: MessageName;
  readonly response: MessageName;
}

const service = (name: string) => (method: string, request: MessageName, response: MessageName) => ({
  path: `/containerd.services.${name}/${method}`,
  request,
  response,
});

const containers = service('containers.v1.Containers');
const tasks = service('tasks.v1.Tasks');
const snapshots = service('snapshots.v1.Snapshots');
const images = service('images.v1.Images');
const content = service('content.v1.Content');
const leases = service('leases.v1.Leases');

export const METHODS = {
  version: service('version.v1.Version')('Version', 'Empty', 'Version'),
  plugins: service('introspection.v1.Introspection')('Plugins', 'Filters', 'Plugins'),
  subscribe: service('events.v1.Events')('Subscribe', 'Filters', 'Envelope'),
  applyDiff: service('diff.v1.Diff')('Apply', 'Apply', 'Applied'),

  getContainer: containers('Get', 'Id', 'ContainerMessage'),
  listContainers: containers('List', 'Filters', 'Containers'),
  createContainer: containers('Create', 'ContainerMessage', 'ContainerMessage'),
  deleteContainer: containers('Delete', 'Id', 'Empty'),

  listTasks: tasks('List', 'Empty', 'Tasks'),
  createTask: tasks('Create', 'CreateTask', 'CreatedTask'),
  start: tasks('Start', 'ProcessRef', 'Pid'),
  deleteTask: tasks('Delete', 'ProcessRef', 'Ended'),
  deleteProcess: tasks('DeleteProcess', 'ProcessRef', 'Ended'),
  kill: tasks('Kill', 'Kill', 'Empty'),
  updateTask: tasks('Update', 'UpdateTask', 'Empty'),
  exec: tasks('Exec', 'Exec', 'Empty'),
  resize: tasks('ResizePty', 'Resize', 'Empty'),
  closeIo: tasks('CloseIO', 'CloseIo', 'Empty'),
  wait: tasks('Wait', 'ProcessRef', 'Waited'),

  prepareSnapshot: snapshots('Prepare', 'Snapshot', 'Mounts'),
  viewSnapshot: snapshots('View', 'Snapshot', 'Mounts'),
  snapshotMounts: snapshots('Mounts', 'Snapshot', 'Mounts'),
  statSnapshot: snapshots('Stat', 'Snapshot', 'Empty'),
  commitSnapshot: snapshots('Commit', 'CommitSnapshot', 'Empty'),
  removeSnapshot: snapshots('Remove', 'Snapshot', 'Empty'),
  snapshotUsage: snapshots('Usage', 'Snapshot', 'Usage'),

  listImages: images('List', 'Filters', 'Images'),
  createImage: images('Create', 'ImageMessage', 'ImageMessage'),
  updateImage: images('Update', 'ImageMessage', 'ImageMessage'),
  deleteImage: images('Delete', 'DeleteImage', 'Empty'),

  readContent: content('Read', 'ReadContent', 'ContentPiece'),
  writeContent: content('Write', 'WriteContent', 'WrittenContent'),
  updateContent: content('Update', 'UpdateContent', 'Empty'),

  createLease: leases('Create', 'Lease', 'Empty'),
  deleteLease: leases('Delete', 'Id', 'Empty'),
} as const satisfies Readonly<Record<string, Method>>;

/** The states of a task, as containerd numbers them. */
export const STATUS = { created: 1, running: 2, stopped: 3, paused: 4, pausing: 5 } as const;

export interface Timestamp {
  readonly seconds: number;
  readonly nanos: number;
}

export const timestampMs = (at: Timestamp | null | undefined): number =>
  at ? Math.max(0, at.seconds * 1000 + Math.floor(at.nanos / 1e6)) : 0;

export interface Any {
  readonly typeUrl: string;
  readonly value: Uint8Array;
}

/** An object as containerd keeps those that it passes on as text. */
export const jsonAny = (typeUrl: string, value: object): Any => ({
  typeUrl,
  value: Buffer.from(stringifyJson(value)),
});

export interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

export interface FileSystemMount {
  /** `overlay`, `bind` */
  readonly type: string;
  readonly source: string;
  readonly target?: string;
  readonly options: readonly string[];
}
