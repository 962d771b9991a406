/** Docker's `--timeout`: how long the containers that a plan ends get to stop. Pure. */
import { serviceOf } from './changes.js';
import { EMPTY_PLAN, type Operation, type Plan } from './plan.js';
import { endedBy } from './rules.js';

export function withStopTime(plan: Plan, seconds: number | undefined): Plan {
  if (seconds === undefined) return plan;
  const timed = (operations: readonly Operation[]) =>
    operations.flatMap((one): Operation[] => {
      const services = endedBy({ ...EMPTY_PLAN, before: [one] }).map(serviceOf);
      return services.length > 0 ? [{ type: 'stop-within', services, seconds }, one] : [one];
    });
  const steps = plan.steps.map((step) => ({ ...step, operations: timed(step.operations) }));
  return { ...plan, before: timed(plan.before), steps, after: timed(plan.after) };
}
