/**
 * Fault containment in the agent's thread: the quarantine, supervisors for components, and the link to the watchdog.
 */
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { TlsMaterial, TlsRenewals } from '../../base/tls.js';
import type { Client } from '../../client/client.js';
import type { Supervisor } from '../../client/supervisor.js';
import { attributesOf } from '../liveness.js';
import type { NodeAddresses } from '../network/node-addresses.js';
import type { PeerContacts } from './peer-notifier.js';
import { PendingRecords } from './pending-records.js';
import { Quarantine } from './quarantine.js';
import type { QuarantineRecord } from './record.js';
import { createSupervisor } from './supervisor.js';
import type { WorkTracker } from '../../platform/host/watchdog/work-tracker.js';
import type { MembershipView } from '../../p2p/membership-view.js';
import type { ComponentBase } from '../../client/component.js';

/** What the agent thread has of the watchdog. */
export interface WatchdogHandle {
  readonly tracker: WorkTracker;
  /** Quarantine records that may not be in the store yet. */
  readonly unpublished: readonly QuarantineRecord[];
  readonly restarts: number;
  setContacts(contacts: PeerContacts): void;
  /** Ends the agent thread at once; the watchdog starts a new one. */
  crash(cause: unknown): never;
}

export interface Containment {
  /** Must be started after the store and before any supervised component. */
  readonly services: readonly Service[];
  readonly supervisor: Supervisor;
  /** Lines for `skein status`. */
  warnings(): string[];
}

interface ContainmentDeps extends ComponentBase {
  readonly client: Client;
  readonly membership: MembershipView;
  /** Issues the certificate with which the watchdog reaches other peers. */
  readonly issueTls: () => Promise<TlsMaterial>;
  readonly renewals: TlsRenewals;
  readonly watchdog: WatchdogHandle;
  readonly addresses: Pick<NodeAddresses, 'serverHost' | 'onChange'>;
}

export function createContainment(
  deps: ContainmentDeps,
  config: { readonly dataDir: string; readonly name: string },
): Containment {
  const { watchdog } = deps;
  const files = new PendingRecords(config.dataDir, deps.log);
  const quarantine = new Quarantine({ ...deps, files }, config.name, watchdog.unpublished);
  deps.metrics
    .counter('skein_agent_restarts_total', 'Restarts of the agent by its watchdog, within this process')
    .inc({}, watchdog.restarts);
  return {
    services: [quarantine, shareContacts(deps)],
    supervisor: createSupervisor(watchdog.tracker, quarantine),
    warnings: () => quarantine.warnings(),
  };
}

/**
 * Returns a clock for the store, which must not continue from a partial change: an exception in one of its timers
 * restarts the agent.
 */
export function failStopClock(clock: Clock, watchdog: Pick<WatchdogHandle, 'crash'>): Clock {
  const guarded = (callback: () => void) => () => {
    try {
      callback();
    } catch (error) {
      watchdog.crash(error);
    }
  };
  return {
    ...clock,
    timer: (ms, callback) => clock.timer(ms, guarded(callback)),
    interval: (ms, callback) => clock.interval(ms, guarded(callback)),
  };
}

/** Keeps the watchdog able to reach the other peers while this thread is stuck. */
function shareContacts({ membership, issueTls, renewals, watchdog, addresses }: ContainmentDeps): Service {
  let tls: TlsMaterial | undefined;
  let subscriptions: (() => void)[] = [];
  const share = () => {
    const servers = membership.members().flatMap((member) => {
      const { address, apiPort: port } = attributesOf(member);
      const isOther = member.id !== membership.self.id && member.liveness !== 'dead';
      if (!isOther || address === undefined || port === undefined) return [];
      return [{ host: addresses.serverHost(member.name, address), port, servername: member.name }];
    });
    if (tls) watchdog.setContacts({ servers, tls });
  };
  const renew = async () => {
    tls = await issueTls();
    share();
  };
  return {
    name: 'watchdog-contacts',
    start: async () => {
      await renew();
      subscriptions = [membership.onChange(share), addresses.onChange(share), renewals.onRenewal(() => void renew())];
    },
    stop: () => {
      for (const unsubscribe of subscriptions) unsubscribe();
      return Promise.resolve();
    },
  };
}
