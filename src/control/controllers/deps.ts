/** What every controller is given. */
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { Client } from '../../client/client.js';
import { LAST_EVENTS_MS } from '../../client/event-gathering.js';
import { createEventRecorder, type EventRecorder } from '../../client/event-recorder.js';
import type { InformerSet } from './informer-set.js';
import type { Majority } from './majority.js';

/** The external dependencies of the controllers. */
export interface ControllerEnvironment {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly majority: Majority;
}

/** What the controllers of one start share. */
export interface SharedDeps extends ControllerEnvironment {
  readonly informers: InformerSet;
  /** Records Events as one component, e.g. `replicaset-controller`. The same recorder for the same name. */
  readonly events: (component: string) => EventRecorder;
}

const TELL_OF_EACH_POD = new Set(['replicaset-controller', 'replication-controller']);

/** Each component has one recorder, created on first use. */
export function eventRecorders(
  environment: Omit<ControllerEnvironment, 'majority'>,
): (component: string) => EventRecorder {
  const made = new Map<string, EventRecorder>();
  return (component) => {
    let recorder = made.get(component);
    if (!recorder)
      made.set(
        component,
        (recorder = createEventRecorder(environment, { component, gathers: TELL_OF_EACH_POD.has(component) })),
      );
    return recorder;
  };
}

/** Writes the Events that still wait, when it is stopped after the controllers. */
export const lastEvents = ({ clock, events }: SharedDeps): Service => ({
  name: 'last-events',
  start: () => Promise.resolve(),
  async stop() {
    await waitAtMost(clock, LAST_EVENTS_MS, Promise.all([...TELL_OF_EACH_POD].map((one) => events(one).flush())));
  },
});
