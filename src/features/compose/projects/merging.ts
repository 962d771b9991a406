/**
 * What a project's records say after a network partition. Pure.
 *
 * A merge keeps the Project's status of one side, but the records of both. The record of the last deployment or removal
 * stays, and names those that it has replaced. So two that nothing has replaced come from two sides, and the merge has
 * mixed their objects.
 */
import { compareText } from '../../../base/text-order.js';
import type { Stored } from '../../../api/object.js';
import type { Project } from '../../../api/skein/projects.js';
import type { OperationRecord, StoredRecord } from './operation-record.js';

const idOf = ({ record }: StoredRecord) => record.operation.id;

/** That of the majority first, and then the later. */
const byPrecedence = (a: StoredRecord, b: StoredRecord) =>
  Number(b.record.needsMajority) - Number(a.record.needsMajority) ||
  compareText(b.record.operation.startedAt, a.record.operation.startedAt) ||
  compareText(idOf(a), idOf(b));

/** The deployments that nothing has replaced, with the winner first. */
export function lastAmong(all: readonly StoredRecord[]): StoredRecord[] {
  const replaced = new Set(all.flatMap(({ record }) => record.replaces ?? []));
  return all.filter((one) => one.record.replaces && !replaced.has(idOf(one))).toSorted(byPrecedence);
}

/** One that does not know what it has left cannot win. */
const leftAmong = (last: readonly StoredRecord[]) => last.find(({ record }) => record.left)?.record.left;

/** The majority may be going on with an operation that this side has given up. */
const withoutGivenUp = ({ status }: Project, all: readonly StoredRecord[]) =>
  all.filter((one) => one.record.outcome || idOf(one) !== status?.givenUp);

/** What a deployment's record begins with. One that is taken back leaves what it has found. */
export function succeeding(project: Project, all: readonly StoredRecord[]): Partial<OperationRecord> {
  const earlier = withoutGivenUp(project, all).filter(({ record }) => record.replaces);
  // After a removal, or in a new Project, a restore may have brought what no record knows of.
  const left = leftAmong(lastAmong(earlier).filter(({ record }) => record.project === project.metadata.uid));
  return { replaces: earlier.map(idOf), left: Object.keys(left?.services ?? {}).length > 0 ? left : undefined };
}

/** Undefined unless a merge has mixed two deployments. */
export function leftAfterMerge(all: readonly StoredRecord[]): OperationRecord['left'] {
  const last = lastAmong(all);
  return last.length < 2 ? undefined : leftAmong(last);
}

/**
 * Of the operations that have begun or that the Project names, one goes on. A merge may have brought several, or a
 * status that names none of them. Records that need a majority cannot be written without one.
 */
export function unfinishedAmong(project: Stored<Project>, all: readonly StoredRecord[], hasMajority: boolean) {
  const { metadata, status } = project;
  const [winner] = lastAmong(withoutGivenUp(project, all));
  const isNamed = (one: StoredRecord) => idOf(one) === status?.operation?.id && !status.operation.outcome;
  const open = all.filter(
    (one) =>
      !one.record.outcome &&
      one.record.project === metadata.uid &&
      (isNamed(one) || (one.record.runs > 0 && (hasMajority || !one.record.needsMajority))),
  );
  const rankOf = ({ record }: StoredRecord) => 2 * Number(record.needsMajority) + Number(record.runs > 0);
  const [current] = open
    .filter((one) => idOf(one) !== status?.givenUp && (!one.record.replaces || one === winner))
    .toSorted((a, b) => rankOf(b) - rankOf(a) || byPrecedence(a, b));
  const overtaken = open.filter((one) => one !== current && (hasMajority || !one.record.needsMajority));
  return { current, overtaken };
}
