/**
 * Checks that the operations on one object are linearizable: each took effect at one instant between its start and its answer
 * (Herlihy and Wing, 1990). The search is Wing and Gong's with Lowe's memoization ("Testing for linearizability", 2017), as in
 * Knossos and Porcupine. A search that exhausts its budget has proved nothing, so it fails the history.
 *
 * Two reductions keep the search small, and neither loses an order:
 * - A read that fits the current state is placed at once. It changes nothing, so no later place is better.
 * - An operation with an unknown outcome may always be left out. A configuration is therefore skipped when the same one has
 *   already failed with only a subset of its unknown operations spent.
 */
export interface Step {
  readonly startMs: number;
  /** Infinite when the outcome is not known: then it may have taken effect at any time after its start, or never. */
  readonly endMs: number;
  /** What the object is after it, or undefined when it could not have ended as it did on that state. */
  readonly apply: (state: string) => string | undefined;
  /** True if `apply` changes no state. */
  readonly isRead?: boolean;
  /** For people. */
  readonly text: string;
}

/** The number of configurations after which a search fails as undecided. */
const MAX_CONFIGURATIONS = 200_000;

interface Numbered extends Step {
  readonly bit: bigint;
}

class BudgetExhausted extends Error {}

/**
 * Undefined when there is an order. Otherwise the longest prefix of one that was found and the steps that cannot follow it, or a
 * message that the budget ran out.
 */
export function unexplained(steps: readonly Step[], initial: string, budget = MAX_CONFIGURATIONS): string | undefined {
  const sorted = steps.toSorted((a, b) => a.startMs - b.startMs).map((step, i) => ({ ...step, bit: 1n << BigInt(i) }));
  const answered = sorted.filter(({ endMs }) => endMs !== Infinity);
  const unknown = sorted.filter(({ endMs }) => endMs === Infinity);
  /** By answered steps placed and state: the sets of unknown steps with which that configuration was reached. */
  const tried = new Map<string, bigint[]>();
  let best: readonly Numbered[] = [];
  let configurations = 0;

  const search = (done: bigint, spent: bigint, state: string, order: readonly Numbered[]): boolean => {
    const left = answered.filter(({ bit }) => !(done & bit));
    if (left.length === 0) return true;
    const name = `${done} ${state}`;
    const earlier = tried.get(name) ?? [];
    if (earlier.some((other) => (other & spent) === other)) return false;
    tried.set(name, [...earlier, spent]);
    if (++configurations > budget) throw new BudgetExhausted();
    if (order.length > best.length) best = order;
    // The step that was answered first must precede all that started later.
    const firstEndMs = Math.min(...left.map(({ endMs }) => endMs));
    const enabled = left.filter(({ startMs }) => startMs <= firstEndMs);
    const read = enabled.find((step) => step.isRead && step.apply(state) !== undefined);
    if (read) return search(done | read.bit, spent, state, [...order, read]);
    const optional = unknown.filter(({ bit, startMs }) => !(spent & bit) && startMs <= firstEndMs);
    return [...enabled, ...optional].some((step) => {
      const next = step.apply(state);
      if (next === undefined) return false;
      return step.endMs === Infinity
        ? search(done, spent | step.bit, next, [...order, step])
        : search(done | step.bit, spent, next, [...order, step]);
    });
  };

  try {
    if (search(0n, 0n, initial, [])) return undefined;
  } catch (error) {
    if (!(error instanceof BudgetExhausted)) throw error;
    return `undecided: the search of ${steps.length} operations exhausted its budget of ${budget} configurations`;
  }
  const show = ({ startMs, endMs, text }: Step) => `${text} [${startMs.toFixed(1)}, ${endMs.toFixed(1)}]`;
  const rest = sorted.filter((step) => !best.includes(step));
  return `no order explains it: after ${best.map(({ text }) => text).join('; ')} comes none of ${rest.map(show).join('; ')}`;
}
