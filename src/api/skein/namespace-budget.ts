/**
 * What one namespace may cost a component that all namespaces share. The component estimates each object's cost before
 * it does the work, and leaves out the objects that do not fit. Pure. The budgets are listed in
 * docs/reference/limits/namespaces.md.
 */
import { compareText } from '../../base/text-order.js';
import { keyOf, type KubeObject } from '../object.js';

export interface Budget {
  /** What it is for, as in "the namespace's budget for Service rules". */
  readonly name: string;
  readonly limit: number;
}

/** The reason of the Warning Event on an object that is left out. */
export const OVER_BUDGET = 'NamespaceOverBudget';

/**
 * The text includes no amount that other objects change, so that the Event is not repeated with every change in the
 * namespace.
 */
export const overBudgetText = ({ name, limit }: Budget): string =>
  `it does not fit in the namespace's budget for ${name} (${limit} units)`;

/** What each namespace has spent of one budget. */
export class Ledger {
  private readonly spent = new Map<string, number>();

  constructor(readonly budget: Budget) {}

  spentBy(namespace: string): number {
    return this.spent.get(namespace) ?? 0;
  }

  leftTo(namespace: string): number {
    return this.budget.limit - this.spentBy(namespace);
  }

  /** Spends the amount if all of it fits, and nothing otherwise. */
  charge(namespace: string, cost: number): boolean {
    if (!(cost <= this.leftTo(namespace))) return false;
    if (cost > 0) this.spent.set(namespace, this.spentBy(namespace) + cost);
    return true;
  }

  refund(namespace: string, cost: number): void {
    const rest = this.spentBy(namespace) - cost;
    if (rest > 0) this.spent.set(namespace, rest);
    else this.spent.delete(namespace);
  }
}

/** The same order on every node: by creation time, then by namespace and name. */
export const compareAge = (a: KubeObject, b: KubeObject): number =>
  compareText(a.metadata.creationTimestamp, b.metadata.creationTimestamp) || compareText(keyOf(a), keyOf(b));

export const namespaceOf = ({ metadata }: KubeObject): string => metadata.namespace ?? '';
