/** Creates the container runtime that the configuration names, and loads no other. */
import { join } from 'node:path';
import type { ProcessLimits } from '../node/runtime/process-limits.js';
import type { PodNetwork, Runtime } from '../node/runtime/runtime.js';
import type { AgentConfig } from './config.js';
import { type NodeDeps } from '../node/kubelet/node-kubelet.js';

const handlersOf = ({ runtimeHandlers }: AgentConfig) =>
  Object.fromEntries(
    runtimeHandlers.map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]),
  );

export async function createRuntime(
  deps: NodeDeps & { readonly processLimits?: ProcessLimits | undefined },
  config: AgentConfig,
  nodeName: string,
  network: PodNetwork | undefined,
): Promise<Runtime> {
  const stateDirectory = join(config.dataDir, 'runtime');
  switch (config.runtime) {
    case 'docker': {
      const { DockerRuntime } = await import('../node/runtime/docker/docker-runtime.js');
      return new DockerRuntime(
        { ...deps, ...(network ? { network } : {}) },
        { dockerHost: config.dockerHost, stateDirectory, scope: nodeName },
      );
    }
    case 'containerd': {
      const { ContainerdRuntime } = await import('../node/runtime/containerd/containerd-runtime.js');
      return new ContainerdRuntime(
        { ...deps, ...(network ? { network } : {}) },
        {
          address: config.containerdAddress,
          stateDirectory,
          scope: nodeName,
          program: config.ociRuntime,
          handlers: handlersOf(config),
        },
      );
    }
    case 'cri': {
      const { CriRuntime } = await import('../node/runtime/cri/cri-runtime.js');
      const { criEndpoint: endpoint, criImagePort: imagePort, cniBinDir, cniConfDir } = config;
      return new CriRuntime(
        { ...deps, network },
        { endpoint, stateDirectory, scope: nodeName, imagePort, cniBinDir, cniConfDir },
      );
    }
    case 'process': {
      const { ProcessRuntime } = await import('../node/runtime/process/process-runtime.js');
      return new ProcessRuntime(deps, { stateDirectory });
    }
    case 'fake': {
      const { FakeRuntime } = await import('../node/runtime/fake/fake-runtime.js');
      const { shellProgram } = await import('../node/runtime/fake/shell-program.js');
      return new FakeRuntime(deps, { programs: shellProgram });
    }
  }
}
