/**
 * Writes what was decided for a pod's claims before the pod is bound: the finalizer, the allocation and the
 * reservation. Then it waits for the devices' binding conditions. What a failed attempt leaves is used by the next one,
 * or given back when it is in the way.
 */
import type { Clock } from '../../../base/clock.js';
import { CLAIM_FINALIZER, isReservedFor, reservationOf } from '../../../api/devices/claims.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { PODS, RESOURCECLAIMS } from '../../../api/resource.js';
import { semanticEqual } from '../../../api/strategy/equality.js';
import type { Pod, PodExtendedResourceClaimStatus } from '../../../api/types/core-v1.js';
import type { AllocationResult, ResourceClaim } from '../../../api/types/resource-v1.js';
import type { Client } from '../../../client/client.js';
import { untilAll } from '../binding-wait.js';
import { BINDING_TIMEOUT_MS, bindingStateOf } from './binding-conditions.js';
import type { DeviceView } from './device-view.js';
import type { ExtendedClaim } from './extended-claim.js';

/** Replicas that share a claim all write to it. */
const CONFLICT_TRIES = 32;

export class DeviceBinder {
  constructor(
    private readonly deps: { readonly client: Client; readonly clock: Clock },
    private readonly view: DeviceView,
  ) {}

  /** Resolves when the scheduler's own view shows all claims reserved and ready. */
  async bind(
    pod: Stored<Pod>,
    allocations: ReadonlyMap<ResourceClaim, AllocationResult>,
    extended: ExtendedClaim | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const { client } = this.deps;
    const written: Stored<ResourceClaim>[] = [];
    let status: PodExtendedResourceClaimStatus | null = null;
    for (const [claim, allocation] of allocations) {
      const stored = claim === extended?.claim ? await client.create(RESOURCECLAIMS, claim) : claim;
      if (claim === extended?.claim)
        status = { resourceClaimName: stored.metadata.name ?? '', requestMappings: extended.requestMappings };
      written.push(await this.reserve(pod, stored, allocation));
    }
    if (status || pod.status?.extendedResourceClaimStatus) {
      const { namespace, name, uid } = pod.metadata;
      const patch = { metadata: { uid }, status: { extendedResourceClaimStatus: status } };
      await client.patch(PODS, namespace, name, 'merge', patch, { subresource: 'status' });
    }
    await this.ready(pod, written, signal);
  }

  /** Deallocates a claim that no other pod has. */
  async giveBack(pod: Pod, claim: ResourceClaim): Promise<void> {
    const isShared = claim.status?.reservedFor?.some(({ uid }) => uid !== pod.metadata.uid);
    if (isShared || !claim.status?.allocation || this.view.isAssumed(claim)) return;
    await this.deps.client.updateStatus(RESOURCECLAIMS, { ...claim, status: {} }).catch(unlessOutdated);
  }

  /** Removes a claim that was made for the extended resources of a pod that was then not bound. */
  async discard(claim: Stored<ResourceClaim>): Promise<void> {
    const { client } = this.deps;
    const { namespace, name, uid } = claim.metadata;
    try {
      const finalizers = (claim.metadata.finalizers ?? []).filter((one) => one !== CLAIM_FINALIZER);
      await client.update(RESOURCECLAIMS, { ...claim, metadata: { ...claim.metadata, finalizers } });
      await client.delete(RESOURCECLAIMS, namespace, name, { preconditions: { uid } });
    } catch (error) {
      unlessOutdated(error);
    }
  }

  private async reserve(
    pod: Stored<Pod>,
    known: ResourceClaim,
    allocation: AllocationResult,
  ): Promise<Stored<ResourceClaim>> {
    const { client } = this.deps;
    const { namespace = '', name = '', uid } = known.metadata;
    for (let tries = 1; ; tries++) {
      let claim = await client.get(RESOURCECLAIMS, namespace, name);
      const { status = {}, metadata } = claim;
      if (metadata.uid !== uid || metadata.deletionTimestamp)
        throw new Error(`claim ${name} got deleted in the meantime`);
      if (status.allocation && !semanticEqual(status.allocation, allocation)) {
        throw new Error(`claim ${name} got allocated elsewhere in the meantime`);
      }
      if (status.allocation && isReservedFor(claim, pod)) return claim;
      try {
        if (!status.allocation && !metadata.finalizers?.includes(CLAIM_FINALIZER)) {
          const finalizers = [...(metadata.finalizers ?? []), CLAIM_FINALIZER];
          claim = await client.update(RESOURCECLAIMS, { ...claim, metadata: { ...metadata, finalizers } });
        }
        const others = (status.reservedFor ?? []).filter((one) => one.uid !== pod.metadata.uid);
        const reservedFor = [...others, reservationOf(pod)];
        return await client.updateStatus(RESOURCECLAIMS, { ...claim, status: { ...status, allocation, reservedFor } });
      } catch (error) {
        if (!isConflict(error) || tries === CONFLICT_TRIES) throw error;
      }
    }
  }

  private ready(pod: Pod, written: readonly Stored<ResourceClaim>[], signal: AbortSignal): Promise<void> {
    const seen = new Set<ResourceClaim>();
    const stateOf = (claim: Stored<ResourceClaim>): 'ready' | 'waiting' | Error => {
      const { namespace, name, resourceVersion } = claim.metadata;
      const current = this.view.claims.get(namespace, name);
      if (current && BigInt(current.metadata.resourceVersion) >= BigInt(resourceVersion)) seen.add(claim);
      if (!seen.has(claim)) return 'waiting';
      if (!current || !isReservedFor(current, pod)) return new Error(`claim ${name} lost its reservation`);
      const state = bindingStateOf(current, this.deps.clock.nowMs());
      return state === 'failed' ? new Error(`the devices of claim ${name} failed to become ready`) : state;
    };
    const { clock } = this.deps;
    const wait = { clock, view: this.view, signal, timeoutMs: BINDING_TIMEOUT_MS };
    return untilAll({ ...wait, timeoutMessage: 'device binding timeout' }, 'ready', () => written.map(stateOf));
  }
}

/** The claim has changed, and that change brings the pod back. */
function unlessOutdated(error: unknown): void {
  if (!isConflict(error) && !isNotFound(error)) throw error;
}
