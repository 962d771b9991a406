/**
 * The states of a claim in an import, as the value of its mark. No service can mount a claim that has one. Pure.
 *
 * | mark | meaning | the next `up --import` | the next plain `up` |
 * |---|---|---|---|
 * | a fingerprint | being filled from the source with that fingerprint | goes on if the source is the same, else replaces the claim | refuses |
 * | `failed` | its files differ from the source | replaces the claim | refuses |
 * | `complete` | all claims of the import are verified and replicated | replaces it if another is unfinished, else refuses | removes the mark |
 * | none | an ordinary claim | refuses, unless it has no volume yet | uses it |
 */
import type { Stored } from '../../../api/object.js';
import { IMPORT_MARK, importMarkOf } from '../../../api/storage/imports.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { isBlank } from '../../translate/claims.js';
import { DeployError } from '../environment.js';

export const [COMPLETE, FAILED] = ['complete', 'failed'];

const isUnfinished = (claim: PersistentVolumeClaim) => (importMarkOf(claim) ?? COMPLETE) !== COMPLETE;
const namesOf = (claims: readonly PersistentVolumeClaim[]) => claims.map(({ metadata }) => metadata.name ?? '');

const deletion = (claims: readonly PersistentVolumeClaim[]) =>
  `skein down, and then skein delete pvc ${namesOf(claims).join(' ')} -n ${claims[0]?.metadata.namespace}`;

export function withMark(claim: PersistentVolumeClaim, mark: string | undefined): PersistentVolumeClaim {
  const { [IMPORT_MARK]: _, ...annotations } = claim.metadata.annotations ?? {};
  const marks = mark === undefined ? {} : { [IMPORT_MARK]: mark };
  return { ...claim, metadata: { ...claim.metadata, annotations: { ...annotations, ...marks } } };
}

export function refuseUnfinished(claims: readonly PersistentVolumeClaim[]): void {
  if (!claims.some(isUnfinished)) return;
  const marked = claims.filter((claim) => importMarkOf(claim) !== undefined);
  throw new DeployError(
    `the import into ${namesOf(marked).join(', ')} has not finished, so no service is started.\n` +
      `Finish it with skein up --import. To give it up, run ${deletion(marked)}.`,
  );
}

/** Throws unless an import into the `targets` would overwrite nothing but its own unfinished work. */
export function refuseOtherData(claims: readonly Stored<PersistentVolumeClaim>[], targets: readonly string[]): void {
  const isTarget = ({ metadata }: Stored<PersistentVolumeClaim>) => targets.includes(metadata.name);
  const isResumed = claims.some(isUnfinished);
  const taken = claims.filter(
    (one) => isTarget(one) && !isBlank(one) && !(isResumed && importMarkOf(one) !== undefined),
  );
  if (taken.length > 0) {
    throw new DeployError(
      `these volumes exist already, and an import never overwrites one: ${namesOf(taken).join(', ')}.\n` +
        `To use them as they are, run skein up without --import. To delete their data first, run ${deletion(taken)}.`,
    );
  }
  const orphans = claims.filter((one) => !isTarget(one) && isUnfinished(one));
  if (orphans.length > 0) {
    throw new DeployError(
      `an earlier import into ${namesOf(orphans).join(', ')} has not finished, and its source is gone or no longer used.\n` +
        `Bring the source back, or delete what was copied: run ${deletion(orphans)}.`,
    );
  }
}
