/** Volumes that wait for a lost machine, because a failover would lose writes. Pure. */
import { readyCondition } from '../readiness.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../resource.js';
import { inMaintenance, isShuttingDown } from '../skein/maintenance.js';
import { isTorn } from '../storage/lease-notes.js';
import { claimSourceOf, maxLossSecondsOf } from '../storage/max-loss.js';
import { failoverCommand, isWhole, mismatchOf, pendingFailovers } from '../storage/pending-failovers.js';
import { MINUTE_MS, problem, timeOf, type Problem, type World } from './problem.js';

/** A copy that may take over by itself has done so by then. */
const AUTOMATIC_MS = MINUTE_MS;
const ALERT_MS = 30_000;

export function failoverProblems({ list, nowMs }: World): Problem[] {
  const nodes = list(NODES);
  const pending = pendingFailovers({ volumes: list(PERSISTENTVOLUMES), leases: list(LEASES, 'kube-system'), nodes });
  if (pending.length === 0) return [];
  const claims = claimSourceOf(list(PERSISTENTVOLUMECLAIMS));
  const nodeNamed = new Map(nodes.map((node) => [node.metadata.name, node]));
  return pending.flatMap((one) => {
    const { record, volumes, writer, cause, copies, missing, isUnfenced } = one;
    const node = nodeNamed.get(writer);
    if (node && isShuttingDown(node) && inMaintenance(node, nowMs)) return [];
    const ready = readyCondition(node);
    const isLate = ready?.status !== 'True' && nowMs - (timeOf(ready?.lastTransitionTime) ?? nowMs) >= AUTOMATIC_MS;
    const isAutomatic = isWhole(one) || (!isUnfenced && volumes.every((each) => maxLossSecondsOf(each, claims) > 0));
    if (isAutomatic && !isLate && !isTorn(record)) return [];
    return volumes
      .filter(({ status }) => status?.phase === 'Bound')
      .map((volume) => {
        const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
        const command = isUnfenced
          ? `make sure that it is off, and run \`skein peer remove --force ${writer}\``
          : `run \`${failoverCommand(volume)}\``;
        return problem({
          rule: 'VolumeAwaitsFailover',
          about: { kind: 'PersistentVolumeClaim', namespace, name },
          severity: 'critical',
          summary: `waits for its data on node ${writer}`,
          cause: [`${cause}, and the copy on ${copies.join(' or ')} lacks ${missing}.`, ...mismatchOf(record)].join(
            ' ',
          ),
          remedy: `Bring node ${writer} back with its data, and nothing is lost. To go on without those writes, ${command}.`,
          afterMs: ALERT_MS,
        });
      });
  });
}
