/** For replays: logs how namespaces, claims, volumes, pods, Jobs and conflicts change on each peer. */
import type { KubeObject } from '../../../src/api/object.js';
import {
  JOBS,
  NAMESPACES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  type ResourceRef,
} from '../../../src/api/resource.js';
import { nodesOfVolume } from '../../../src/api/storage/claims.js';
import type { PersistentVolume } from '../../../src/api/types/core-v1.js';
import { conflictsIn } from '../../../src/store/replication/conflict-log.js';
import type { SimCluster } from '../../simulator/sim-cluster.js';
import { listAt } from './ledger.js';

interface Traced extends KubeObject {
  readonly spec?: { volumeName?: string; nodeName?: string; claimRef?: { uid?: string } };
  readonly status?: { phase?: string; failed?: number };
}

const summaryOf = ({ metadata, spec, status }: Traced): string =>
  [
    metadata.uid,
    status?.phase,
    status?.failed && `failed=${status.failed}`,
    spec?.volumeName ?? spec?.nodeName ?? spec?.claimRef?.uid,
    spec?.claimRef && nodesOfVolume({ metadata, spec } as PersistentVolume).join(),
    metadata.deletionTimestamp && `deleting(${metadata.finalizers?.join() ?? ''})`,
  ]
    .filter(Boolean)
    .join(' ');

/** Returns a function that logs what changed since its last call. */
export function tracer(sim: SimCluster): () => void {
  const shown = new Map<string, ReadonlyMap<string, string>>();
  return () => {
    const changes = new Map<string, string>();
    for (const peer of sim.up) {
      const now = new Map<string, string>();
      for (const kind of [NAMESPACES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, JOBS])
        for (const object of listAt(peer, kind as ResourceRef<Traced>))
          now.set(`${kind.resource}/${object.metadata.namespace ?? ''}/${object.metadata.name}`, summaryOf(object));
      // A witness holds the conflicts sealed.
      for (const { metadata, object, conflict } of conflictsIn(peer.replica).filter((one) => !('sealed' in one)))
        now.set(`conflict ${metadata.name?.slice(0, 8)}`, `${object} ${conflict.path}`);
      const before = shown.get(peer.id) ?? now;
      shown.set(peer.id, now);
      for (const key of new Set([...before.keys(), ...now.keys()])) {
        const line = `${key} ${now.get(key) ?? 'gone'}`;
        if (before.get(key) !== now.get(key)) changes.set(line, (changes.get(line) ?? '') + peer.id);
      }
    }
    for (const [line, peers] of changes) sim.options.onLog?.(sim.clock.monotonicMs(), peers, 'shows', line);
  };
}
