/**
 * What the agent does to containers' processes directly, because the engine has no call for it: it limits their number,
 * reads their users, and has them killed as a group. Nothing is done if the engine runs on another machine.
 */
import { errorText, type Logger } from '../../../base/log.js';
import { RuntimeError } from '../runtime.js';
import type { ProcessUser } from '../runtime.js';
import type { DockerEngine } from './engine.js';
import type { EngineFeatures } from './features.js';
import type { InspectionCache } from './inspection-cache.js';
import type { InspectedContainer } from './observation.js';
import { enableGroupKill } from '../oom.js';
import { PAUSE_IMAGE } from './pause-image.js';
import type { ProcessLimits } from '../process-limits.js';
import { findCgroupParent } from './cgroup-parent.js';
import { userOfProcess } from './users.js';

export interface HostProcessesDeps {
  readonly log: Logger;
  readonly engine: DockerEngine;
  readonly inspections: InspectionCache;
  readonly scope: string;
  readonly isHere: boolean;
  readonly features: () => EngineFeatures;
  readonly processLimits?: ProcessLimits | undefined;
}

export class HostProcesses {
  /** The users of the containers that this process started, by id. */
  readonly users = new Map<string, ProcessUser | undefined>();
  /** The cgroup in which the engine makes those of containers, once it is found. */
  engineCgroup: string | undefined;
  private findingCgroup: Promise<void> | undefined;

  constructor(private readonly deps: HostProcessesDeps) {}

  /** Begins the search for the engine's cgroup. Only new containers wait for it. */
  start(seen: readonly InspectedContainer[]): void {
    this.findingCgroup = this.findCgroup(seen);
  }

  async stop(): Promise<void> {
    await this.findingCgroup;
  }

  async containerStarted(id: string): Promise<void> {
    await this.confine(id);
    await this.readUser(id);
    await this.killAsGroup(id);
  }

  /** A search that the engine did not answer is repeated for the next container. */
  cgroupFound(): Promise<void> {
    return (this.findingCgroup ??= this.findCgroup([]));
  }

  private async findCgroup(seen: readonly InspectedContainer[]): Promise<void> {
    if (!this.deps.processLimits || !this.deps.isHere || this.deps.features().bySystemd) return;
    try {
      this.engineCgroup = await findCgroupParent(this.deps.engine, seen, {
        image: PAUSE_IMAGE,
        scope: this.deps.scope,
      });
    } catch (error) {
      if (error instanceof RuntimeError && error.code === 'ERR_RUNTIME_UNREACHABLE') this.findingCgroup = undefined;
      this.deps.log.warn("failed to find the engine's cgroup: pods have no common limit of processes", {
        error: errorText(error),
      });
    }
  }

  async confine(id: string): Promise<void> {
    if (!this.deps.processLimits || !this.deps.isHere) return;
    const seen = await this.deps.inspections.present(id).catch(() => undefined);
    await this.deps.processLimits.confine(id, seen?.State.Pid ?? 0);
  }

  /** With `userns-remap`, the host would show other IDs than the container has. */
  private async readUser(id: string): Promise<void> {
    if (!this.deps.isHere || this.deps.features().remapsUsers) return;
    const seen = await this.deps.inspections.present(id).catch(() => undefined);
    if (seen?.State.Pid) this.users.set(id, await userOfProcess(seen.State.Pid));
  }

  /** Docker's API has no field for `memory.oom.group`, so it is written to the container's cgroup. */
  private async killAsGroup(id: string): Promise<void> {
    if (!this.deps.isHere || !this.deps.features().cgroupV2) return;
    try {
      await enableGroupKill(id, (await this.deps.inspections.present(id)).State.Pid);
    } catch (error) {
      this.deps.log.warn('failed to set memory.oom.group', { container: id, error: errorText(error) });
    }
  }
}
