/**
 * Work over all nodes that each node's change asks for. Done for each change, it would take time quadratic in the
 * cluster's size.
 */
import type { Cancel, Clock } from '../../../base/clock.js';

/** With fewer other nodes, the work is done at once. */
const MIN_NODES = 25;
const MS_PER_NODE = 1;
const MAX_MS = 1_000;

export class Gathered {
  private cancelTimer: Cancel | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'timer'>,
    private readonly nodes: () => number,
    private readonly work: () => void,
  ) {}

  readonly ask = (): void => {
    const nodes = this.nodes();
    if (nodes < MIN_NODES) return this.work();
    this.cancelTimer ??= this.clock.timer(Math.min(MAX_MS, nodes * MS_PER_NODE), () => {
      this.cancelTimer = undefined;
      this.work();
    });
  };

  readonly cancel = (): void => {
    this.cancelTimer?.();
    this.cancelTimer = undefined;
  };
}
