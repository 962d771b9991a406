/**
 * Allocates the devices of extended resources to containers. No device is allocated to two pods; a container keeps its
 * devices for the life of its pod, even across reboots, unless one is gone by then. An init container's devices are
 * passed on to the containers after it.
 */
import type { Stored } from '../../api/object.js';
import type { Container, Pod } from '../../api/types/core-v1.js';
import { parseQuantity } from '../../api/quantity.js';
import { errorText } from '../../base/log.js';
import { DeviceError } from '../kubelet/pod-devices.js';
import { podContainers } from '../kubelet/pod-model.js';
import type { Allocation, Ledger } from './ledger.js';
import type { DeviceSource, Grant } from './source.js';
import { Turns } from './turns.js';

interface Deps {
  readonly ledger: Ledger;
  readonly bootId: string;
  readonly sourceOf: (resource: string) => DeviceSource | undefined;
}

export class Allocator {
  private readonly turns = new Turns();

  constructor(private readonly deps: Deps) {}

  /** Sees to it that each container has its devices. */
  async prepare(pod: Stored<Pod>): Promise<void> {
    for (const { spec } of podContainers(pod)) {
      for (const [resource, count] of this.requestsOf(pod, spec)) await this.ensure(pod, spec.name, resource, count);
    }
  }

  /** Returns the grants for a container that is about to be created. */
  async grantsFor(pod: Stored<Pod>, container: string): Promise<Grant[]> {
    const spec = podContainers(pod).find((one) => one.spec.name === container)?.spec;
    const grants: Grant[] = [];
    for (const [resource, count] of spec ? this.requestsOf(pod, spec) : []) {
      const { ids, grant } = await this.ensure(pod, container, resource, count);
      try {
        await this.deps.sourceOf(resource)?.preStart?.(ids);
      } catch (error) {
        throw failure(resource, `PreStartContainer failed: ${errorText(error)}`);
      }
      grants.push(grant);
    }
    return grants;
  }

  async release(uid: string): Promise<void> {
    const { ledger } = this.deps;
    if (!ledger.allocations.some(({ pod }) => pod === uid)) return;
    ledger.allocations = ledger.allocations.filter(({ pod }) => pod !== uid);
    await ledger.save();
  }

  /**
   * Resources that others put into the Node's status are only counted, and those that DRA provides come with a claim.
   */
  private requestsOf(pod: Pod, { name, resources }: Container): [string, number][] {
    const { ledger, sourceOf } = this.deps;
    const byClaim = pod.status?.extendedResourceClaimStatus?.requestMappings ?? [];
    const isOurs = (resource: string) =>
      sourceOf(resource) !== undefined ||
      ledger.resources.some((one) => one.name === resource) ||
      this.held(pod, name, resource) !== undefined;
    return Object.entries({ ...resources?.requests, ...resources?.limits })
      .filter(([resource]) => isOurs(resource) && !byClaim.some(({ resourceName }) => resourceName === resource))
      .map(([resource, quantity]): [string, number] => [resource, parseQuantity(quantity).value])
      .filter(([, count]) => count > 0);
  }

  private held({ metadata }: Pod, container: string, resource: string): Allocation | undefined {
    return this.deps.ledger.allocations.find(
      (one) => one.pod === metadata.uid && one.container === container && one.resource === resource,
    );
  }

  private async ensure(pod: Stored<Pod>, container: string, resource: string, count: number) {
    const { ledger, bootId, sourceOf } = this.deps;
    try {
      return await this.turns.run(resource, async (): Promise<{ ids: readonly string[]; grant: Grant }> => {
        const held = this.held(pod, container, resource);
        // A container restarts without its plugin, but a reboot takes away what the plugin had set up.
        if (held?.answer?.bootId === bootId) {
          await ledger.save();
          return { ids: held.ids, grant: held.answer.grant };
        }
        const source = sourceOf(resource);
        if (!source) throw new Error('its device plugin is not registered');
        const ids = await this.choose(pod, container, resource, source, count);
        const grant = await source.allocate(ids);
        const answer = source.isPlugin ? { answer: { grant, bootId } } : {};
        const made = { pod: pod.metadata.uid, container, resource, ids, ...answer };
        ledger.allocations = [...ledger.allocations.filter((one) => one !== held), made];
        await ledger.save();
        return { ids, grant };
      });
    } catch (error) {
      throw failure(resource, errorText(error));
    }
  }

  private async choose(pod: Pod, container: string, resource: string, source: DeviceSource, count: number) {
    const overlapping = overlappingWith(pod, container);
    const all = this.deps.ledger.allocations.filter((one) => one.resource === resource);
    const isOwn = (one: Allocation) => one.pod === pod.metadata.uid;
    const taken = new Set(all.filter((one) => !isOwn(one) || overlapping.has(one.container)).flatMap(({ ids }) => ids));
    const available = [...source.devices].filter(([id, { healthy }]) => healthy && !taken.has(id)).map(([id]) => id);
    if (available.length < count) {
      throw new Error(`requested number of devices unavailable. Requested: ${count}, Available: ${available.length}`);
    }
    const usable = new Set(available);
    const first = (...lists: (readonly string[])[]) =>
      [...new Set(lists.flat())].filter((id) => usable.has(id)).slice(0, count);
    const required = first(this.held(pod, container, resource)?.ids ?? [], ...all.filter(isOwn).map(({ ids }) => ids));
    if (required.length === count) return required;
    return first(required, (await source.prefer?.(available, required, count)) ?? [], available);
  }
}

/** The pod's other containers that may run at the same time as this one. */
function overlappingWith(pod: Pod, container: string): Set<string> {
  const all = podContainers(pod);
  const own = all.findIndex(({ spec }) => spec.name === container);
  // Of two containers, the earlier one decides: only a plain init container has ended before the later one starts.
  const overlapping = all.filter((_, at) => at !== own && all[Math.min(at, own)]?.kind !== 'init');
  return new Set(overlapping.map(({ spec }) => spec.name));
}

const failure = (resource: string, why: string) =>
  new DeviceError('FailedAllocateDevices', `cannot allocate ${resource}: ${why}`);
