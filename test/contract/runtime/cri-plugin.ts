/** Creates containers through containerd's CRI plugin, asking for them as the kubelet of Kubernetes 1.32 does. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Client, credentials } from '@grpc/grpc-js';
import { MessageTable, type MessageFields } from '../../../src/api/protobuf/message-table.js';
import type { ContainerConfig, SandboxConfig } from '../../../src/node/runtime/runtime.js';

/** The fields of k8s.io/cri-api (runtime/v1) that are used here. */
const MESSAGES = {
  Id: { id: [1, 'string'] },
  Int: { value: [1, 'int64'] },
  Namespaces: { network: [1, 'int32'], pid: [2, 'int32'], ipc: [3, 'int32'] },
  Profile: { type: [1, 'int32'] },
  PodMetadata: { name: [1, 'string'], uid: [2, 'string'], namespace: [3, 'string'] },
  Dns: { servers: [1, 'string*'] },
  PodSecurity: { namespaces: [1, 'Namespaces'], privileged: [6, 'bool'] },
  PodLinux: { security: [2, 'PodSecurity'] },
  Pod: { metadata: [1, 'PodMetadata'], hostname: [2, 'string'], dns: [4, 'Dns'], linux: [8, 'PodLinux'] },
  RunPod: { config: [1, 'Pod'] },
  Env: { key: [1, 'string'], value: [2, 'string'] },
  Mount: { containerPath: [1, 'string'], hostPath: [2, 'string'], readOnly: [3, 'bool'] },
  Device: { containerPath: [1, 'string'], hostPath: [2, 'string'], permissions: [3, 'string'] },
  Capabilities: { add: [1, 'string*'], drop: [2, 'string*'] },
  Resources: {
    cpuPeriodUs: [1, 'int64'],
    cpuQuotaUs: [2, 'int64'],
    cpuShares: [3, 'int64'],
    memoryLimitBytes: [4, 'int64'],
    oomScoreAdj: [5, 'int64'],
    unified: [9, 'map'],
  },
  Security: {
    capabilities: [1, 'Capabilities'],
    privileged: [2, 'bool'],
    namespaces: [3, 'Namespaces'],
    user: [5, 'Int'],
    username: [6, 'string'],
    readOnlyRootfs: [7, 'bool'],
    groups: [8, 'int64*'],
    noNewPrivileges: [11, 'bool'],
    group: [12, 'Int'],
    maskedPaths: [13, 'string*'],
    readonlyPaths: [14, 'string*'],
    seccomp: [15, 'Profile'],
  },
  Linux: { resources: [1, 'Resources'], security: [2, 'Security'] },
  Container: {
    metadata: [1, 'Id'],
    image: [2, 'Id'],
    command: [3, 'string*'],
    args: [4, 'string*'],
    workingDir: [5, 'string'],
    envs: [6, 'Env*'],
    mounts: [7, 'Mount*'],
    devices: [8, 'Device*'],
    tty: [14, 'bool'],
    linux: [15, 'Linux'],
  },
  CreateContainer: { podId: [1, 'string'], config: [2, 'Container'], pod: [3, 'Pod'] },
} as const satisfies Record<string, MessageFields>;

const messages = new MessageTable(MESSAGES);
const [POD, CONTAINER, NODE] = [0, 1, 2];
const words = (text: string) => text.split(' ');
/** The kubelet's defaults. */
const MASKED = words(
  '/proc/asound /proc/acpi /proc/kcore /proc/keys /proc/latency_stats /proc/timer_list /proc/timer_stats /proc/sched_debug /proc/scsi /sys/firmware /sys/devices/virtual/powercap',
);
const READ_ONLY = words('/proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger');

/** The plugin's settings. Its network plugin only names an address: pods' networks are not compared. */
export async function criSettings(directory: string, sandboxImage: string): Promise<string> {
  const cni = join(directory, 'cni');
  const result = {
    cniVersion: '0.3.1',
    interfaces: [{ name: 'eth0' }],
    ips: [{ version: '4', address: '192.0.2.2/24', interface: 0 }],
  };
  await mkdir(cni);
  await writeFile(join(cni, 'loopback'), `#!/bin/sh\necho '${JSON.stringify(result)}'\n`, { mode: 0o755 });
  await writeFile(join(cni, 'net.conf'), JSON.stringify({ cniVersion: '0.3.1', name: 'test', type: 'loopback' }));
  return `sandbox_image = "${sandboxImage}"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
cni = { bin_dir = "${cni}", conf_dir = "${cni}" }`;
}

export class CriPlugin {
  private readonly client: Client;
  private readonly pods = new Map<SandboxConfig, string>();

  constructor(address: string) {
    this.client = new Client(`unix:${address}`, credentials.createInsecure());
  }

  /** Whether the plugin has started and knows the image. */
  async hasImage(image: string): Promise<boolean> {
    const request = Buffer.concat([Buffer.from([0x0a, image.length + 2]), messages.encode('Id', { id: image })]);
    return (await this.send('ImageService/ImageStatus', request).catch(() => Buffer.alloc(0))).length > 0;
  }

  /** Runs the sandbox if it is new, and resolves with the container's id. */
  async create(sandbox: SandboxConfig, config: ContainerConfig, imageUser: string, cgroupV2: boolean): Promise<string> {
    const namespaces = {
      network: sandbox.hostNetwork ? NODE : POD,
      ipc: sandbox.hostIpc ? NODE : POD,
      pid: sandbox.hostPid ? NODE : sandbox.shareProcessNamespace ? POD : CONTAINER,
    };
    const hostname = sandbox.hostNetwork ? '' : sandbox.hostname;
    const pod = {
      metadata: sandbox,
      hostname,
      dns: sandbox.dns,
      linux: { security: { namespaces, privileged: sandbox.privileged } },
    };
    const podId = this.pods.get(sandbox) ?? (await this.call('RunPodSandbox', 'RunPod', { config: pod }));
    this.pods.set(sandbox, podId);
    const [user = '', group] = (config.user ?? imageUser).split(':');
    const security = {
      ...config,
      namespaces,
      capabilities: { add: config.addCapabilities, drop: config.dropCapabilities },
      ...(/^\d*$/.test(user) ? { user: { value: Number(user) } } : { user: undefined, username: user }),
      ...(group === undefined ? {} : { group: { value: Number(group) } }),
      maskedPaths: MASKED,
      readonlyPaths: READ_ONLY,
      seccomp: { type: config.seccomp === 'unconfined' ? 1 : 0 },
    };
    const container = {
      ...config,
      metadata: { id: config.name },
      image: { id: config.image },
      envs: config.env.map(([key, value]) => ({ key, value })),
      mounts: config.mounts.filter(({ isDevice }) => !isDevice),
      devices: config.mounts.filter(({ isDevice }) => isDevice).map((device) => ({ ...device, permissions: 'rwm' })),
      linux: { security, resources: { ...config.resources, unified: cgroupV2 ? { 'memory.oom.group': '1' } : {} } },
    };
    return this.call('CreateContainer', 'CreateContainer', { podId, config: container, pod });
  }

  async stop(): Promise<void> {
    for (const id of this.pods.values()) await this.call('RemovePodSandbox', 'Id', { id });
    this.client.close();
  }

  private async call(method: string, type: keyof typeof MESSAGES, request: object): Promise<string> {
    return messages.decode<{ id: string }>(
      'Id',
      await this.send(`RuntimeService/${method}`, messages.encode(type, request)),
    ).id;
  }

  private send(method: string, request: Buffer): Promise<Buffer> {
    const same = (bytes: Buffer) => bytes;
    return new Promise((resolve, reject) => {
      this.client.makeUnaryRequest(`/runtime.v1.${method}`, same, same, request, (error, answer) =>
        error ? reject(error) : resolve(answer ?? Buffer.alloc(0)),
      );
    });
  }
}
