/** Lists the sandboxes and containers that the engine has for this agent. */
import { errorText, type Logger } from '../../../base/log.js';
import type { Container, ProcessUser, Sandbox } from '../runtime.js';
import type { SandboxNetwork } from '../sandbox-network.js';
import type { DockerEngine } from './engine.js';
import type { InspectionCache } from './inspection-cache.js';
import type { Inventory } from './inventory.js';
import { isGeneratedName, LABEL } from './labels.js';
import { containerOf, isSandbox, sandboxOf, type InspectedContainer, type ListedContainer } from './observation.js';
import type { SingleContainerPods } from './single-container-pods.js';

export type Observed = { readonly sandboxes: readonly Sandbox[]; readonly containers: readonly Container[] };

export interface ListingDeps {
  readonly log: Logger;
  readonly scope: string;
  readonly engine: DockerEngine;
  readonly inspections: InspectionCache;
  readonly inventory: Inventory;
  readonly lone: SingleContainerPods;
  readonly network: SandboxNetwork;
  readonly users: ReadonlyMap<string, ProcessUser | undefined>;
}

export class Listing {
  constructor(private readonly deps: ListingDeps) {}

  /** Everything, or what there is of one pod. */
  async inspect(uid: string | undefined): Promise<InspectedContainer[]> {
    if (uid === undefined) return this.deps.inspections.of(await this.deps.inventory.learn(() => this.listed()), true);
    const known = this.deps.inventory.of(uid);
    return known ? this.deps.inspections.named(known) : this.deps.inspections.of(await this.listed(uid), false);
  }

  private async listed(uid?: string): Promise<ListedContainer[]> {
    const label = [`${LABEL.scope}=${this.deps.scope}`, ...(uid === undefined ? [] : [`${LABEL.podUid}=${uid}`])];
    const all = await this.deps.engine.call((docker, cancellable) =>
      docker.listContainers({ all: true, filters: { label }, ...cancellable }),
    );
    return all.filter(({ Names }) => !isGeneratedName(Names?.[0]));
  }

  async observe(uid: string | undefined): Promise<Observed> {
    const seen = await this.inspect(uid);
    const sandboxes = seen.filter((one) => isSandbox(one.Config.Labels));
    const containers = seen.filter((one) => !isSandbox(one.Config.Labels));
    const [lone] = await Promise.all([
      this.deps.lone.list(containers, uid),
      ...sandboxes.map((one) => this.learnAddresses(one)),
    ]);
    return {
      sandboxes: [...sandboxes.map((one) => sandboxOf(one, this.deps.network.of(one.Id))), ...lone],
      containers: containers.map((one) => ({
        ...containerOf(one, this.deps.lone.failureOf(one)),
        user: this.deps.users.get(one.Id),
      })),
    };
  }

  /** Attaches a running sandbox that an earlier life of the agent made. A failure is tried again by the next list. */
  private async learnAddresses(seen: InspectedContainer): Promise<void> {
    const wanted =
      this.deps.network.managed && seen.HostConfig.NetworkMode !== 'host' && seen.State.Status === 'running';
    if (!wanted || this.deps.network.of(seen.Id)) return;
    try {
      await this.deps.network.attach(seen.Id, seen.State.Pid);
    } catch (error) {
      this.deps.log.warn('sandbox has no network', { sandbox: seen.Id, error: errorText(error) });
    }
  }
}
