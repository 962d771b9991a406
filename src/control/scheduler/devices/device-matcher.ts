/** Runs device selectors. Programs and verdicts are remembered: replicas ask the same of the same devices. */
import type { CompileResult } from '../../../api/cel/environment.js';
import type { CostBudget } from '../../../api/cel/evaluation.js';
import { compileSelector, deviceValue } from '../../../api/devices/selectors.js';
import type { Device } from '../../../api/types/resource-v1.js';
import type { PoolDevice } from './pools.js';

const MAX_PROGRAMS = 1_024;

interface Selector {
  readonly compiled: CompileResult;
  readonly verdicts: WeakMap<Device, boolean | string>;
}

export class DeviceMatcher {
  private readonly selectors = new Map<string, Selector>();

  /** A string says why the expression has no result. */
  matches(expression: string, { driver, spec }: PoolDevice, budget: CostBudget): boolean | string {
    const { compiled, verdicts } = this.selectorOf(expression);
    if (!compiled.ok) return `CEL compile error: ${compiled.message}`;
    const known = verdicts.get(spec);
    if (known !== undefined) return known;
    const device = deviceValue(driver, spec);
    const result = compiled.program.evaluate(() => device, budget);
    const value = result.ok ? result.value : undefined;
    const verdict =
      typeof value === 'boolean'
        ? value
        : `CEL runtime error: ${result.ok ? 'the result is not a bool' : result.message}`;
    // With a budget of its own, the next attempt may get further.
    if (!budget.spent) verdicts.set(spec, verdict);
    return verdict;
  }

  private selectorOf(expression: string): Selector {
    let selector = this.selectors.get(expression);
    if (selector) return selector;
    if (this.selectors.size >= MAX_PROGRAMS) this.selectors.clear();
    this.selectors.set(expression, (selector = { compiled: compileSelector(expression), verdicts: new WeakMap() }));
    return selector;
  }
}
