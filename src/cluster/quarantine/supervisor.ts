/** The `Supervisor` that components get in a running agent: the watchdog's work tracker joined with the quarantine. */
import type { Supervisor, WorkItem } from '../../client/supervisor.js';
import type { WorkTracker } from '../../platform/host/watchdog/work-tracker.js';
import type { Quarantine } from './quarantine.js';
import { encodeItem } from './record.js';

/**
 * Called as part of each piece of work. Tests install one with `node --import`; the program contains none, and no flag,
 * setting or request can add one.
 */
type FaultInjector = (item: WorkItem, isAsync: boolean) => Promise<void> | undefined;

const installedInjector = () =>
  (globalThis as Record<symbol, FaultInjector | undefined>)[Symbol.for('skein.test.faultInjector')];

export function createSupervisor(
  tracker: Pick<WorkTracker, 'run' | 'runSync'>,
  quarantine: Pick<Quarantine, 'skips'>,
): Supervisor {
  const inject = installedInjector();
  return {
    scope: 'node',
    isQuarantined: (item) => quarantine.skips(item),
    run: (item, work) => tracker.run(encodeItem(item), () => inject?.(item, true)?.then(work) ?? work()),
    runSync: (item, work) =>
      tracker.runSync(encodeItem(item), () => {
        void inject?.(item, false);
        return work();
      }),
  };
}
