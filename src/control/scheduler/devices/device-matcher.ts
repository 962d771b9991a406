/** Runs device selectors. Programs and verdicts are remembered: replicas ask the same of the same devices. */
import type { CompileResult } from '../../../api/cel/environment.js';
import type { CostBudget } from '../../../api/cel/evaluation.js';
import { expandedLength } from '../../../api/cel/pattern-costs.js';
import type { Value } from '../../../api/cel/values.js';
import { compileSelector, deviceValue } from '../../../api/devices/selectors.js';
import type { Device } from '../../../api/types/resource-v1.js';
import type { PoolDevice } from './pools.js';

const MAX_PROGRAMS = 1_024;
/** What is not remembered is paid for in CEL's steps: a pod can have more selectors than are kept. */
const COST = { compilation: 200, character: 40, evaluation: 10 };

interface Selector {
  readonly compiled: CompileResult;
  readonly verdicts: WeakMap<Device, boolean | string>;
}

export class DeviceMatcher {
  private readonly selectors = new Map<string, Selector>();
  private readonly values = new WeakMap<Device, Value>();

  /** A string result explains why the expression could not be evaluated. */
  matches(expression: string, { driver, spec }: PoolDevice, budget: CostBudget): boolean | string {
    const selector = this.selectors.get(expression) ?? this.compile(expression, budget);
    if (!selector) return 'CEL compile error: the cost limit for the selectors of one pod is exceeded';
    const { compiled, verdicts } = selector;
    if (!compiled.ok) return `CEL compile error: ${compiled.message}`;
    const known = verdicts.get(spec);
    if (known !== undefined) return known;
    const device = this.values.get(spec) ?? deviceValue(driver, spec);
    this.values.set(spec, device);
    budget.remaining -= COST.evaluation;
    const result = compiled.program.evaluate(() => device, budget);
    const value = result.ok ? result.value : undefined;
    const verdict =
      typeof value === 'boolean'
        ? value
        : `CEL runtime error: ${result.ok ? 'the result is not a bool' : result.message}`;
    // The next attempt has its own budget and may get further.
    if (!budget.spent) verdicts.set(spec, verdict);
    return verdict;
  }

  /** Undefined when the budget is spent. */
  private compile(expression: string, budget: CostBudget): Selector | undefined {
    if (budget.spent) return undefined;
    budget.remaining -= COST.compilation + expandedLength(expression) * COST.character;
    if (this.selectors.size >= MAX_PROGRAMS) this.selectors.clear();
    const selector = { compiled: compileSelector(expression), verdicts: new WeakMap<Device, boolean | string>() };
    this.selectors.set(expression, selector);
    return selector;
  }
}
