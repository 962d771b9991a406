/**
 * The point that an update takes before its first change to a workload. Services that this change would stop are
 * stopped first, so that the point has all that they have acknowledged. Without it, the update goes on only if the user
 * accepts that.
 */
import type { KubeObject } from '../../../api/object.js';
import { STOPPED } from '../../../api/skein/compose-labels.js';
import { pointText, type ClaimPoints, type DataOutcome } from '../../../api/storage/points.js';
import { errorText } from '../../../base/log.js';
import { printable } from '../../../base/printable.js';
import type { Warning } from '../../warnings.js';
import { announce } from '../commands/acceptance.js';
import { storageOf } from '../plans/changes.js';
import { isSuspended, resumption, suspension } from '../plans/lifecycle-plan.js';
import type { Observed } from '../observation/observe.js';
import type { Operation, Plan, Step } from '../plans/plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import { deployedMark, instantWarnings } from '../plans/rewind-plan.js';
import type { OperationSession } from '../session.js';
import { isSameTemplate, lastVersion } from '../versions/versions.js';

/** Whether the step starts a program that the data has not met yet. */
export const isChange = ({ operations }: Step): boolean =>
  operations.some(
    (one) => one.type === 'apply' && isWorkload(one.object) && !(one.live && isSameTemplate(one.live, one.object)),
  );

/** The deployed workload that the step stops before it starts the new version. */
function stoppedBy({ operations }: Step): KubeObject[] {
  return operations.flatMap((one) => {
    if (one.type !== 'apply' || !one.live || isSameTemplate(one.live, one.object) || isSuspended(one.live)) return [];
    const { strategy, replicas } = (one.object.spec ?? {}) as { strategy?: { type?: string }; replicas?: number };
    return strategy?.type === 'Recreate' || (one.object.kind === 'StatefulSet' && replicas === 1) ? [one.live] : [];
  });
}

const noPoint = (details: readonly string[]): Warning => ({
  kind: 'data',
  text: 'no point can be taken before this update, so what it does to the data cannot be undone',
  details,
});

export class UpdatePoint {
  private constructor(
    private readonly session: OperationSession,
    private readonly claims: readonly ClaimPoints[],
    /** The mark of the recorded version that runs until the point. */
    private readonly version: string,
  ) {}

  /** Undefined if the plan needs no point, or can have none. */
  static async of(session: OperationSession, plan: Plan, { existing }: Observed): Promise<UpdatePoint | undefined> {
    const { client, report } = session;
    const bound = existing.flatMap((one) => (isClaim(one) && one.spec?.volumeName ? one.metadata.name : []));
    if (!plan.steps.some(isChange) || bound.length === 0) return undefined;
    try {
      const own = ((await client.points())?.claims ?? []).filter(({ claim }) => bound.includes(claim));
      const claims = own.filter(({ refusal }) => refusal === undefined);
      for (const { claim, refusal } of own)
        if (refusal !== undefined) report.progress(`volume ${claim}: no point, because ${printable(refusal)}\n`);
      const version = claims.length > 0 ? deployedMark(await lastVersion(client), existing) : undefined;
      return version === undefined ? undefined : new UpdatePoint(session, claims, version);
    } catch (error) {
      await announce(session, [noPoint([errorText(error)])]);
      return undefined;
    }
  }

  /** `steps` are about to begin. Their own operations start what is stopped here. */
  async take(steps: readonly Step[], perform: (operations: readonly Operation[]) => Promise<void>): Promise<void> {
    const { client, report, journal } = this.session;
    const claims = this.claims.map(({ claim }) => claim);
    const workloads = steps
      .flatMap(stoppedBy)
      .filter((one) => suspension(one).length > 0 && storageOf(one).some((name) => claims.includes(name)));
    const warn = (text: string) => report.warning(`Warning: ${printable(text)}\n`);
    async function resume(error: unknown): Promise<never> {
      await perform(workloads.map((one) => resumption(one, (one.spec as { replicas?: number }).replicas)));
      throw error;
    }
    try {
      // The new version may have run since.
      if (journal.progress.point !== undefined) return;
      await perform([...workloads.flatMap(suspension), { type: 'await-stop', workloads }]);
      const { atMs, failures, uncopied } = await client
        .data<DataOutcome & { atMs: number }>('take', { claims, cause: 'update', version: this.version })
        .catch((error: unknown) => ({ atMs: 0, failures: [errorText(error)], uncopied: [] }));
      if (failures.length > 0) await announce(this.session, [noPoint(failures)]).catch(resume);
      await journal.advance({ point: failures.length > 0 ? null : { atMs, version: this.version } });
      if (failures.length > 0) return;
      report.progress(`Took the point ${pointText(atMs)} of ${claims.join(', ')}.\n`);
      for (const text of instantWarnings(this.claims)) report.progress(`Note: ${printable(text)}.\n`);
      if (uncopied.length > 0) warn(`the point of ${uncopied.join(', ')} is on one machine only so far`);
    } finally {
      for (const one of workloads) await client.patch(one, { metadata: { annotations: { [STOPPED]: null } } });
    }
  }
}
