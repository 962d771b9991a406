/**
 * Sees the claims of one `up` to their volumes: a default size is fitted to the pool, and any other refusal ends the
 * rollout.
 */
import type { Stored } from '../../../api/object.js';
import { annotationOf, POOL_BYTES } from '../../../api/storage/claims.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import { isBlank, requestedBytes, type ClaimPlan } from '../../translate/claims.js';
import { sizeText } from '../../translate/field.js';
import { printable } from '../../../base/printable.js';
import type { ProjectClient } from '../project-client.js';
import { DeployError } from '../environment.js';

/** Another machine may still make a volume that one has refused. */
const REFUSED_MS = 8_000;
const STEP_BYTES = 16 * 2 ** 20;

/** The pools of other machines, which take the copies, are rarely of exactly the same size. */
export const fittedBytes = (poolBytes: number): number => Math.floor((poolBytes * 0.9) / STEP_BYTES) * STEP_BYTES;

export class ClaimWatch {
  private readonly refusedSinceMs = new Map<string, number>();

  constructor(
    private readonly client: ProjectClient,
    private readonly clock: Clock,
    private readonly timeoutMs: number,
    private readonly say: (name: string, text: string) => void,
  ) {}

  /** Does nothing, and resolves with false, if `live` has changed: it may have got a volume. */
  async replace(live: Stored<PersistentVolumeClaim>, wanted: PersistentVolumeClaim): Promise<boolean> {
    if (!isBlank(live) || !(await this.client.discard(live, true))) return false;
    await this.client.remove([live], this.timeoutMs);
    await this.client.apply(wanted);
    return true;
  }

  /** The scheduler and the provisioners keep writing to a claim that they cannot serve, so this tries until it wins. */
  async renew(wanted: PersistentVolumeClaim, mayBeDone = false): Promise<void> {
    const deadlineMs = this.clock.monotonicMs() + this.timeoutMs;
    for (;;) {
      const live = (await this.client.find(wanted)) as Stored<PersistentVolumeClaim> | undefined;
      if (!live) {
        await this.client.apply(wanted);
        return;
      }
      if ((mayBeDone && !isBlank(live)) || (await this.replace(live, wanted))) return;
      if (!isBlank(live) || this.clock.monotonicMs() > deadlineMs)
        throw new DeployError(`the claim ${wanted.metadata.name} changed meanwhile; try again`);
    }
  }

  async check(plans: readonly ClaimPlan[], claims: readonly Stored<PersistentVolumeClaim>[]): Promise<void> {
    const waiting = claims.filter(isBlank);
    const events = waiting.length > 0 ? await this.client.warnings() : [];
    for (const live of waiting) {
      const { name, uid } = live.metadata;
      const plan = plans.find(({ object }) => object.metadata.name === name);
      const poolBytes = Number(annotationOf(live, POOL_BYTES));
      const bytes = fittedBytes(poolBytes);
      if (plan?.hasDefaultSize && bytes > 0 && poolBytes < requestedBytes(live)) {
        const spec = { ...plan.object.spec, resources: { requests: { storage: sizeText(bytes) } } };
        if (await this.replace(live, { ...plan.object, spec }))
          this.say(`volume ${name}`, `${sizeText(bytes)}, to fit the machine's pool`);
        continue;
      }
      const refusal = events.findLast(
        ({ involvedObject, reason }) => involvedObject.uid === uid && reason === 'ProvisioningFailed',
      );
      if (!plan || !refusal) continue;
      const nowMs = this.clock.monotonicMs();
      const sinceMs = this.refusedSinceMs.get(uid) ?? nowMs;
      this.refusedSinceMs.set(uid, sinceMs);
      if (sinceMs === nowMs) this.say(`volume ${name}`, refusal.message ?? '');
      if (nowMs - sinceMs < REFUSED_MS) continue;
      const advice = 'set size or storage_class in its x-skein, or give --storage-class';
      throw new DeployError(printable(`${plan.origin} cannot be made: ${refusal.message}; ${advice}`));
    }
  }
}
