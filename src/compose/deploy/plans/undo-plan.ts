/**
 * The plan that takes a failed one back. It compares the project with what it was before, so it does not need to know
 * which writes were carried out. Claims, and so the data, are never taken back. Pure.
 */
import type { KubeObject, Stored } from '../../../api/object.js';
import { sameJson } from '../../../base/same-json.js';
import { identityOf } from '../../translate/translate.js';
import { hasFinished, isData, storageOf } from './changes.js';
import { isSuspended, resumption } from './lifecycle-plan.js';
import { EMPTY_PLAN, removal, type Operation, type Plan, type Step } from './plan.js';
import { isWorkload } from '../project-client.js';
import { restorable } from './restorable.js';

/** An object that a plan creates, changes or deletes. */
export interface Touched {
  readonly identity: string;
  /** What had that identity before. */
  readonly was: Stored | undefined;
  /** A Job that had failed does not return. */
  readonly returns: boolean;
}

/** Whether the plan has reached this object. `is` has its identity now. */
export const isChanged = ({ was, returns }: Touched, is: Stored | undefined): boolean =>
  was && returns
    ? !is || is.metadata.deletionTimestamp !== undefined || !sameJson(restorable(was), restorable(is))
    : is !== undefined && is.metadata.uid !== was?.metadata.uid;

interface Difference {
  readonly was: KubeObject | undefined;
  readonly is: Stored | undefined;
}

/** The last write comes first. New ConfigMaps and Secrets come last, when no pod needs them. */
function differencesOf(touched: readonly Touched[], now: readonly Stored[]): Difference[] {
  const live = new Map(now.map((one) => [identityOf(one), one]));
  const rankOf = ({ is }: Difference) => Number(is !== undefined && isData(is));
  return touched
    .filter((one) => isChanged(one, live.get(one.identity)))
    .map(({ identity, was, returns }) => ({ was: returns ? was : undefined, is: live.get(identity) }))
    .reverse()
    .sort((a, b) => rankOf(a) - rankOf(b));
}

/** Whether the failed plan has given this workload a volume that `returning` is about to write to. */
const isInTheWay = ({ was, is }: Difference, returning: KubeObject) =>
  is !== undefined &&
  !hasFinished(is) &&
  storageOf(is).some((one) => storageOf(returning).includes(one) && !storageOf(was).includes(one));

/** The steps are meant to run one after the other. Each returns one workload. */
export function planUndo(touched: readonly Touched[], before: readonly Stored[], now: readonly Stored[]): Plan {
  const differences = differencesOf(touched, now);
  const steps: Step[] = [];
  const pending: Operation[] = [];
  for (const [at, { was, is }] of differences.entries()) {
    if (is && (!was || is.metadata.deletionTimestamp)) pending.push(...removal([is]));
    if (!was) continue;
    const writers = isWorkload(was) ? differences.slice(at + 1).filter((one) => isInTheWay(one, was)) : [];
    pending.push(...removal(writers.flatMap((one) => one.is ?? [])), {
      type: 'apply',
      object: restorable(was),
      live: is,
    });
    if (!isWorkload(was)) continue;
    // An interrupted command may have stopped it for a point.
    if (is && !is.metadata.deletionTimestamp && isSuspended(is) && !isSuspended(was)) pending.push(resumption(is));
    const expected = { dependencies: [], mayFinish: false, mustFinish: false, unhealthySeconds: undefined };
    const name = was.metadata.name ?? '';
    steps.push({ ...expected, name, workload: was, operations: pending.splice(0), start: 'updated' });
  }
  return { ...EMPTY_PLAN, before: [{ type: 'trim-extensions', objects: before }], steps, after: pending };
}
