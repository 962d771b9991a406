/**
 * The record of a project's last `up`, `rollback` or `down` stays, and names the records that it has replaced. So two
 * that nothing has replaced come from two sides of a partition, and the merge has mixed their objects. Pure.
 */
import { compareText } from '../../../base/text-order.js';
import type { Stored } from '../../../api/object.js';
import type { OperationName } from '../../../api/skein/projects.js';
import type { Secret } from '../../../api/types/core-v1.js';
import { OPERATION_LABEL, recordIn, type OperationRecord } from './operation-record.js';

const idOf = ({ metadata }: Stored<Secret>) => metadata.labels?.[OPERATION_LABEL] ?? '';

/** Those that nothing has replaced, with the winner first: that of the majority, or else the later. */
export function lastAmong(secrets: readonly Stored<Secret>[]) {
  const all = secrets.map((secret) => ({ secret, record: recordIn(secret) })).filter(({ record }) => record.replaces);
  const replaced = new Set(all.flatMap(({ record }) => record.replaces ?? []));
  return all
    .filter(({ secret }) => !replaced.has(idOf(secret)))
    .toSorted(
      (a, b) =>
        Number(b.record.needsMajority) - Number(a.record.needsMajority) ||
        compareText(b.secret.metadata.creationTimestamp, a.secret.metadata.creationTimestamp),
    );
}

/** What an operation's record begins with. One that is taken back leaves the version that it has found. */
export function succeeding(command: OperationName, secrets: readonly Stored<Secret>[]): Partial<OperationRecord> {
  if (command !== 'up' && command !== 'rollback' && command !== 'down') return {};
  const isRemoving = command === 'down';
  return { replaces: secrets.map(idOf), isRemoving, left: isRemoving ? undefined : lastAmong(secrets)[0]?.record.left };
}

/** Nothing is deployed by itself after a removal, or over an update that has failed and may have changed the data. */
export function versionAfterMerge(secrets: readonly Stored<Secret>[]): OperationRecord['left'] {
  const last = lastAmong(secrets).map(({ record }) => record);
  return last.length < 2 || last.some(({ isRemoving }) => isRemoving) ? undefined : last[0]?.left;
}
