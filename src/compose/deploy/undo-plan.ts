/**
 * The plan that takes a failed one back. It compares the project with what it was before, so it does not need to know
 * which writes were carried out. Claims, and so the data, are never taken back. Pure.
 */
import type { KubeObject, Stored } from '../../api/object.js';
import { sameJson } from '../../base/same-json.js';
import { identityOf } from '../translate/translate.js';
import { hasFinished, isData, storageOf } from './changes.js';
import { EMPTY_PLAN, operationsOf, removal, type Operation, type Plan, type Step } from './plan.js';
import { isClaim, isWorkload } from './project-client.js';
import { restorable } from './restorable.js';

/** An object that the failed plan has created, changed or deleted. */
interface Difference {
  readonly was: KubeObject | undefined;
  readonly is: Stored | undefined;
}

/** The last write comes first. New ConfigMaps and Secrets come last, when no pod needs them. */
function differencesAfter(failed: Plan, before: readonly Stored[], now: readonly Stored[]): Difference[] {
  const earlier = new Map<string, KubeObject | undefined>();
  const note = (object: KubeObject, was: KubeObject | undefined) => {
    if (!isClaim(object) && !earlier.has(identityOf(object))) earlier.set(identityOf(object), was);
  };
  for (const one of operationsOf(failed)) {
    if (one.type === 'apply') note(one.object, one.live);
    if (one.type === 'remove' && !one.isFinal) for (const object of one.objects) note(object, object);
  }
  const live = new Map(now.map((one) => [identityOf(one), one]));
  const known = new Set(before.map(({ metadata }) => metadata.uid));
  const differs = ({ was, is }: Difference) =>
    was
      ? !is || is.metadata.deletionTimestamp || !sameJson(restorable(was), restorable(is))
      : is && !known.has(is.metadata.uid);
  const rankOf = ({ is }: Difference) => Number(is !== undefined && isData(is));
  return Array.from(earlier, ([identity, was]) => ({ was, is: live.get(identity) }))
    .filter(differs)
    .reverse()
    .sort((a, b) => rankOf(a) - rankOf(b));
}

/** Whether the failed plan has given this workload a volume that `returning` is about to write to. */
const isInTheWay = ({ was, is }: Difference, returning: KubeObject) =>
  is !== undefined &&
  !hasFinished(is) &&
  storageOf(is).some((one) => storageOf(returning).includes(one) && !storageOf(was).includes(one));

/** The steps are meant to run one after the other. Each returns one workload. */
export function planUndo(failed: Plan, before: readonly Stored[], now: readonly Stored[]): Plan {
  const differences = differencesAfter(failed, before, now);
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
    const expected = { dependencies: [], mayFinish: false, mustFinish: false, unhealthySeconds: undefined };
    const name = was.metadata.name ?? '';
    steps.push({ ...expected, name, workload: was, operations: pending.splice(0), start: 'updated' });
  }
  return { ...EMPTY_PLAN, before: [{ type: 'trim-extensions', objects: before }], steps, after: pending };
}
