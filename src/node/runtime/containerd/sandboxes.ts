/**
 * The pods' sandboxes and their networks. The sandbox of a single-container pod is only a record, and its network
 * passes from one run of the container to the next; other pods have a pause container.
 */
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { SingleContainerSandboxes, type LoneSandbox } from '../single-container-sandboxes.js';
import { RuntimeError, type PodNetwork, type Sandbox, type SandboxConfig } from '../runtime.js';
import { SandboxNetwork } from '../sandbox-network.js';
import { isRunning, type Containers, type TrackedContainer } from './containers.js';

export class Sandboxes {
  readonly lone: SingleContainerSandboxes;
  readonly network: SandboxNetwork;
  /** Containers that are known to have their pod's network. */
  private readonly settled = new Set<string>();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger; readonly network?: PodNetwork },
    private readonly containers: Containers,
    stateDirectory: string,
  ) {
    this.lone = new SingleContainerSandboxes(join(stateDirectory, 'lone'));
    this.network = new SandboxNetwork(deps.network);
  }

  async runLone(config: SandboxConfig, resolvConfPath: string | undefined): Promise<Sandbox> {
    const { namespace, name, uid, attempt, hostname, hostNetwork, hostPid, hostIpc, sysctls, annotations } = config;
    const id = `lone-${uid}-${attempt}`;
    if (!hostNetwork) await this.network.reserve(id);
    const about = { namespace, name, uid, attempt, hostname, hostNetwork, hostPid, hostIpc, sysctls, annotations };
    const sandbox = { ...about, id, createdAtMs: this.deps.clock.nowMs(), stopped: false, resolvConfPath };
    await this.lone.save(sandbox);
    return this.loneOf(sandbox);
  }

  runningIn(sandboxId: string): TrackedContainer | undefined {
    return this.containers.find((one) => one.facts.container?.sandboxId === sandboxId && isRunning(one));
  }

  sandboxOf({ id, facts, createdAtMs, pid, ...rest }: TrackedContainer): Sandbox {
    const ready = isRunning({ id, facts, createdAtMs, pid, ...rest });
    const hostNetwork = facts.sandbox?.hostNetwork ?? false;
    return {
      ...facts.pod,
      id,
      attempt: facts.attempt,
      state: ready ? 'ready' : 'notready',
      createdAtMs,
      pid: ready ? pid : 0,
      ips: hostNetwork ? [] : (this.network.of(id) ?? []),
      hostNetwork,
      annotations: facts.annotations,
    };
  }

  async loneOf(sandbox: LoneSandbox): Promise<Sandbox> {
    const { namespace, name, uid, id, attempt, createdAtMs, stopped, hostNetwork, annotations } = sandbox;
    const pid = this.runningIn(id)?.pid ?? 0;
    const ips = hostNetwork || stopped ? [] : (this.network.of(id) ?? (await this.network.reserve(id)));
    const state = stopped ? 'notready' : 'ready';
    return { namespace, name, uid, id, attempt, createdAtMs, state, pid, ips, hostNetwork, annotations };
  }

  /** Connects a container that an earlier run of the agent started. A failure is retried at the next check. */
  async settle(known: TrackedContainer): Promise<void> {
    const { sandbox, container } = known.facts;
    const lone = container && this.lone.get(container.sandboxId);
    if (!isRunning(known) || this.settled.has(known.id)) return;
    try {
      if (sandbox && !sandbox.hostNetwork) await this.network.attach(known.id, known.pid);
      else if (lone && !lone.hostNetwork && this.runningIn(lone.id) === known) {
        await this.network.connect(lone.id, known.pid);
      }
      this.settled.add(known.id);
    } catch (error) {
      this.deps.log.warn('a container has no network', { container: known.id, error: errorText(error) });
    }
  }

  async attachNetwork(id: string, pid: number): Promise<void> {
    try {
      await this.network.attach(id, pid);
    } catch (error) {
      throw new RuntimeError('ERR_SANDBOX', `failed to set up the pod network: ${errorText(error)}`, { cause: error });
    }
  }

  async connectNetwork(sandboxId: string, pid: number): Promise<void> {
    try {
      await this.network.connect(sandboxId, pid);
    } catch (error) {
      throw new RuntimeError('ERR_RUN_CONTAINER', `failed to set up the pod network: ${errorText(error)}`, {
        cause: error,
      });
    }
  }

  /** Records that the container has its pod's network, or needs none. */
  isSettled(id: string): void {
    this.settled.add(id);
  }

  forget(id: string): void {
    this.settled.delete(id);
  }
}
