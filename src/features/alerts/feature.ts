/** Alerts on a full peer (ADR 64). Their code is loaded, and their timer runs, only while there is a receiver. */
import type { Problem } from '../../api/problems/problem.js';
import { ALERTS_NAMESPACE, isReceiverSecret, type AlertsStatus } from '../../api/alerts/objects.js';
import type { Secret } from '../../api/types/core-v1.js';
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import type { ComponentBase } from '../../client/component.js';
import { adminRoute, json } from '../../control/apiserver/http/admin-routes.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { ControllerEnvironment } from '../../control/controllers/deps.js';
import type { Feature } from '../feature.js';
import { ResourceObserver } from '../../store/resource-observer.js';
import type { Transport } from './delivery/transport.js';
import { alertWarnings, receiverSecrets, type AlertStore } from './stored.js';

export interface AlertsDeps extends Pick<ComponentBase, 'clock' | 'log'> {
  readonly replica: AlertStore;
  readonly problems: () => readonly Problem[];
  /** Resolves when the store has all writes that were acknowledged before. */
  readonly fresh: () => Promise<unknown>;
  readonly nodeName: string;
  readonly clusterId: string;
  /** The URL of the dashboard on this peer, for the link in messages. */
  readonly dashboard?: () => string | undefined;
  /** The simulator's replacement for the network. */
  readonly transport?: Transport;
}

/** The retry interval after the code could not be loaded, in milliseconds. */
const RETRY_MS = 5_000;

type Load = () => Promise<{
  readonly Sender: new (deps: AlertsDeps & Pick<ControllerEnvironment, 'client'>) => Running;
}>;

interface Running {
  check(): void;
  stop(): void;
}

/** The simulator passes `load`, because an import takes real time. */
export const createAlerts = (deps: AlertsDeps, load: Load = () => import('./sender.js')): Feature => ({
  routes: alertRoutes(deps),
  whileElected: (term) => onDemand(deps, term, load),
  warnings: () => ({ AlertsUndelivered: alertWarnings(deps.replica) }),
});

export function alertRoutes(deps: AlertsDeps): Route[] {
  const status = async (): Promise<AlertsStatus> => {
    await deps.fresh();
    if (receiverSecrets(deps.replica).length === 0) return { receivers: [], firing: [] };
    return (await import('./requests.js')).alertsStatus(deps.replica);
  };
  const test = async ({ url }: RouteCall) => {
    await deps.fresh();
    return (await import('./requests.js')).sendTest(deps, url.searchParams.get('receiver') ?? undefined);
  };
  return [adminRoute('GET', 'alerts', 'none', json(status)), adminRoute('POST', 'alerts/test', 'none', json(test))];
}

/** Runs the sender while there is a receiver. */
function onDemand(deps: AlertsDeps, term: ControllerEnvironment, load: Load): Service {
  const { replica, clock, log } = deps;
  let sender: Running | undefined;
  let retry: Cancel | undefined;
  let work = Promise.resolve();
  let isStopped = false;

  async function settle(): Promise<void> {
    if (!sender && !isStopped && receiverSecrets(replica).length > 0) {
      const { Sender } = await load();
      sender = new Sender({ ...deps, client: term.client });
    }
    if (!isStopped && receiverSecrets(replica).length > 0) return sender?.check();
    sender?.stop();
    sender = undefined;
  }

  function changed(): void {
    retry?.();
    work = work.then(settle).catch((error: unknown) => {
      log.error('the code for alerts could not be loaded; trying again', { error: errorText(error) });
      retry = clock.timer(RETRY_MS, changed);
    });
  }

  const observer = new ResourceObserver(
    'alerts',
    replica,
    [
      {
        group: '',
        resource: 'secrets',
        namespace: ALERTS_NAMESPACE,
        reset: changed,
        changed: ({ object }) => (isReceiverSecret(object as Secret) ? changed() : undefined),
      },
    ],
    log,
  );
  return {
    name: 'alerts',
    start: () => observer.start(),
    async stop() {
      isStopped = true;
      await observer.stop();
      changed();
      await work;
    },
  };
}
