/** Stops this agent and its pods when a registered peer reports that another running machine has its identity. */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { isSecondInstance, markSecondInstance, SecondInstanceError } from '../platform/host/second-instance.js';
import { SECOND_INSTANCE } from '../p2p/libp2p/instances.js';
import type { Refusal } from '../p2p/libp2p/refusals.js';
import type { Replica } from '../store/replication/replica.js';

export interface SecondInstanceDeps {
  readonly clock: Clock;
  readonly transport: { refusals(): readonly Refusal[] };
  readonly replica: Pick<Replica, 'registry'>;
  /** Called when the node has stopped. */
  readonly endPods: () => Promise<void>;
  readonly onFailure: (error: unknown) => void;
}

const LOOK_MS = 250;

/** The guard must be started before the mesh. */
export function secondInstanceGuard(deps: SecondInstanceDeps, node: string, dataDir: string): Service {
  let cancel: Cancel | undefined;
  let marked: Promise<void> | undefined;
  const isProof = ({ by, reason, peer }: Refusal) =>
    by === 'peer' && reason === SECOND_INSTANCE && deps.replica.registry?.peers.some(({ id }) => id === peer);
  return {
    name: 'second-instance',
    start() {
      if (isSecondInstance(dataDir)) return Promise.reject(new SecondInstanceError(node, dataDir));
      cancel = deps.clock.interval(LOOK_MS, () => {
        if (marked || !deps.transport.refusals().some(isProof)) return;
        marked = markSecondInstance(dataDir).then(
          () => deps.onFailure(new SecondInstanceError(node, dataDir)),
          deps.onFailure,
        );
      });
      return Promise.resolve();
    },
    async stop() {
      cancel?.();
      if (marked) await marked.then(deps.endPods);
    },
  };
}
