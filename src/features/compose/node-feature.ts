/** What Compose containers expect of their machine: a subnet, Docker's resolver, devices and `docker.sock`. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { containerAnnotation, DOCKER_SOCKET } from '../../api/skein/docker-annotations.js';
import { errorText } from '../../base/log.js';
import { lazyHandlers, type NodeCalls } from '../../client/node-calls/calls.js';
import type { NodeNetwork } from '../../node/network/network.js';
import { overriding } from '../../node/runtime/overriding.js';
import type { ContainerConfig, Mount, PodIdentity, Runtime } from '../../node/runtime/runtime.js';
import { pathSegment } from '../../volumes/safe-paths.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import type { CreateNodeFeature, NodeParts } from '../node-feature.js';
import { withKernelDevices } from './kernel-devices.js';
import type { Ranges } from './pod-subnet.js';
import type { DockerSockets } from './sockets.js';

const MAX_PATHS = 4;

/** `network` is absent where pods are not containers. */
export const createNodeCompose =
  (
    network: Pick<NodeNetwork, 'onAttach'> | undefined,
    clusterDns: string,
    ranges: Ranges,
    calls: NodeCalls,
  ): CreateNodeFeature =>
  (deps, { dataDir, nodeName }) => {
    if (!network) return { attach: () => ({}) };
    const { runtime, log } = deps;
    let node: NodeParts | undefined;
    let loaded: Promise<DockerSockets> | undefined;
    const find = (uid: string) => node?.kubelet.findByUid(uid);
    const isOfProject = ({ uid }: PodIdentity) => find(uid)?.pod.metadata.labels?.[PROJECT_LABEL] !== undefined;
    const directoryOf = (uid: string) => join(dataDir, 'pods', uid, 'docker-sockets');
    const handlers = lazyHandlers('containers', async () =>
      (await import('./readings.js')).readingHandlers({ ...deps, running: () => node?.kubelet.running() ?? [] }),
    );
    const sockets = () =>
      (loaded ??= import('./sockets.js').then(
        ({ DockerSockets }) =>
          new DockerSockets({ ...deps, command: launchedCommand, find, directoryOf, calls, handlers, nodeName }),
      ));

    async function connect(pid: number, address: string): Promise<void> {
      const { addSubnet } = await import('./pod-subnet.js');
      await addSubnet(launchedCommand, pid, address, ranges).catch((error: unknown) =>
        log.warn('a pod has no subnet', { address, error: errorText(error) }),
      );
      const { redirectResolver } = await import('./resolver-address.js');
      await redirectResolver(launchedCommand, pid, address, clusterDns).catch((error: unknown) =>
        log.warn('a pod has no resolver at 127.0.0.11', { address, error: errorText(error) }),
      );
    }
    // A pod without a sandbox container gets a new network namespace whenever its container starts.
    const sandboxes = new Set<string>();
    network.onAttach((id, pid, address) => (sandboxes.has(id) ? connect(pid, address) : undefined));

    async function socketMounts({ pod: { uid }, name }: ContainerConfig): Promise<Mount[]> {
      const listed = containerAnnotation(find(uid)?.pod.metadata ?? {}, DOCKER_SOCKET, name) ?? '';
      const paths = listed.split(',', MAX_PATHS).filter((path) => path.startsWith('/'));
      if (paths.length === 0) return [];
      const hostPath = await (await sockets()).create(uid, pathSegment('container name', name));
      return paths.map((containerPath) => ({ hostPath, containerPath, readOnly: true, propagation: 'rslave' }));
    }

    const own: Partial<Runtime> = {
      async runSandbox(config) {
        const sandbox = await runtime.runSandbox(config);
        const [address] = sandbox.hostNetwork ? [] : sandbox.ips;
        if (address && sandbox.pid > 0 && isOfProject(config)) await connect(sandbox.pid, address);
        return sandbox;
      },
      async createContainer(config, warn) {
        if (!isOfProject(config.pod)) return runtime.createContainer(config, warn);
        sandboxes.add(config.sandboxId);
        const devices = withKernelDevices(find(config.pod.uid)?.pod.metadata ?? {}, config);
        return runtime.createContainer(
          {
            ...config,
            devices,
            defaultCgroupNamespace: true,
            mounts: [...config.mounts, ...(await socketMounts(config))],
          },
          warn,
        );
      },
      removeSandbox(id) {
        sandboxes.delete(id);
        return runtime.removeSandbox(id);
      },
    };
    const service = {
      name: 'docker-sockets',
      async start() {
        for (const uid of await readdir(join(dataDir, 'pods')).catch(() => []))
          if (existsSync(directoryOf(uid))) await (await sockets()).adopt(uid);
      },
      stop: async () => (await loaded)?.stop(),
    };
    return {
      runtime: overriding(runtime, own),
      attach(parts) {
        node = parts;
        return { service, handlers };
      },
    };
  };
