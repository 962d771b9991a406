/** Rules of the statuses of the kinds that make pods. */
import type { Job } from '../types/batch-v1.js';
import type { FieldErrors } from './field-errors.js';
import { countIndexes } from './job-policies.js';
import type { Sent } from './sent.js';

interface Counted {
  readonly kind?: string | undefined;
  readonly status?: object | undefined;
}

/** Validates kinds whose status has no number that may be negative. */
export function validateCounters(errors: FieldErrors, { status = {} }: Counted): void {
  for (const [name, value] of Object.entries(status)) {
    if (typeof value === 'number' || typeof value === 'bigint') errors.nonNegative(`status.${name}`, value);
  }
}

const PARTS = [
  'updatedReplicas',
  'fullyLabeledReplicas',
  'readyReplicas',
  'currentReplicas',
  'availableReplicas',
] as const;

export function validateReplicasStatus(errors: FieldErrors, object: Counted): void {
  validateCounters(errors, object);
  const counts = (object.status ?? {}) as Readonly<Record<string, number | undefined>>;
  const { replicas = 0, readyReplicas = 0, availableReplicas = 0 } = counts;
  for (const name of PARTS) {
    const count = counts[name] ?? 0;
    if (count > Math.max(0, replicas))
      errors.invalid(`status.${name}`, count, 'cannot be greater than status.replicas');
  }
  if (availableReplicas <= readyReplicas) return;
  const ready = object.kind === 'StatefulSet' ? 'status.readyReplicas' : 'readyReplicas';
  errors.invalid('status.availableReplicas', availableReplicas, `cannot be greater than ${ready}`);
}

const has = ({ status }: Sent<Job>, type: string) =>
  status?.conditions?.some((condition) => condition.type === type && condition.status === 'True') === true;

function validateIndexes(errors: FieldErrors, { spec, status = {} }: Sent<Job>): void {
  const { completedIndexes, failedIndexes } = status;
  const isIndexed = spec?.completionMode === 'Indexed';
  if (completedIndexes && !isIndexed) {
    const text = 'cannot set non-empty completedIndexes when non-indexed completion mode';
    errors.invalid('status.completedIndexes', completedIndexes, text);
  }
  if (failedIndexes !== undefined && spec?.backoffLimitPerIndex === undefined) {
    const text = 'cannot set non-null failedIndexes when backoffLimitPerIndex is null';
    errors.invalid('status.failedIndexes', failedIndexes, text);
  }
  for (const name of ['completedIndexes', ...(isIndexed ? (['failedIndexes'] as const) : [])] as const) {
    const count = countIndexes(status[name] ?? '', spec?.completions ?? 0);
    if (typeof count === 'string') errors.invalid(`status.${name}`, status[name], `error parsing ${name}: ${count}`);
  }
}

export function validateJobStatus(errors: FieldErrors, job: Sent<Job>): void {
  validateCounters(errors, job);
  validateIndexes(errors, job);
  const { ready = 0, active = 0, completionTime, uncountedTerminatedPods } = job.status ?? {};
  if (ready > Math.max(0, active)) errors.invalid('status.ready', ready, 'cannot set more ready pods than active');
  if (completionTime && !has(job, 'Complete')) {
    const text = 'cannot set completionTime when there is no Complete=True condition';
    errors.invalid('status.completionTime', completionTime, text);
  }
  if (has(job, 'Complete') && has(job, 'Failed')) {
    errors.invalid('status.conditions', job.status?.conditions, 'cannot set Complete=True and Failed=true conditions');
  }
  for (const list of ['succeeded', 'failed'] as const) {
    const uids = uncountedTerminatedPods?.[list] ?? [];
    const fieldOf = (index: number) => `status.uncountedTerminatedPods.${list}[${index}]`;
    errors.unique(uids, fieldOf);
    if (uids.includes('')) errors.invalid(fieldOf(uids.indexOf('')), '', 'must not be empty');
  }
}

export function validateJobStatusUpdate(errors: FieldErrors, job: Sent<Job>, old: Sent<Job>): void {
  // An indexed Job that is scaled down loses completed indexes.
  const counters = job.spec?.completionMode === 'Indexed' ? (['failed'] as const) : (['failed', 'succeeded'] as const);
  for (const name of counters) {
    const count = job.status?.[name] ?? 0;
    if (count < (old.status?.[name] ?? 0))
      errors.invalid(`status.${name}`, count, `cannot decrease the ${name} counter`);
  }
  for (const type of ['Complete', 'Failed']) {
    if (!has(old, type) || has(job, type)) continue;
    errors.invalid('status.conditions', job.status?.conditions, `cannot disable the terminal ${type}=True condition`);
  }
}
