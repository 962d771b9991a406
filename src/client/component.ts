/** What every part of an agent is made with. */
import type { Clock } from '../base/clock.js';
import type { Logger } from '../base/log.js';
import type { Metrics } from '../base/metrics.js';
import type { Random } from '../base/random.js';
import type { Tracer } from '../base/tracing.js';
import type { Supervisor } from './supervisor.js';

export interface ComponentBase {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** Absent where nothing is traced. */
  readonly tracer?: Tracer;
  /** Absent where work is not watched. */
  readonly supervisor?: Supervisor;
}
