/**
 * What a round means for each Node: its cordon, its maintenance mark and its conditions. Pure.
 *
 * All of it follows from the round alone, so whatever a crash or a merge has left on a Node is removed again.
 */
import type { Stored } from '../../api/object.js';
import { drainOf } from '../../api/skein/drains.js';
import { formatMaintenance, inMaintenance, MAINTENANCE, maintenanceOf } from '../../api/skein/maintenance.js';
import { REBOOT_BLOCKED, REBOOT_BOOT, REBOOT_CORDON, REBOOT_FAILED, requiresReboot } from '../../api/skein/reboots.js';
import type { Node } from '../../api/types/core-v1.js';
import { nameOf } from './cluster-state.js';
import { conditionPatch } from './condition-patch.js';
import { isActive, type Round } from './record.js';
import { LIMITS_MS } from './round.js';

/** The mark outlasts its phase by this much, so that it does not lapse before the next phase renews it. */
const MARK_MARGIN_MS = 60_000;

/** Returns the merge patch that gives the Node the cordon and the annotations that it should have, if it needs one. */
export function marksPatch(node: Stored<Node>, round: Round | undefined, nowMs: number): object | undefined {
  const { annotations = {}, resourceVersion } = node.metadata;
  const [target] = round?.queue ?? [];
  const turn = target?.node === nameOf(node) ? round : undefined;
  const phase = turn?.phase;
  const isCordoned = node.spec?.unschedulable === true;
  // An administrator's drain takes the cordon over, and outlasts the round.
  const wasOurs = annotations[REBOOT_CORDON] === 'true' && !drainOf(node);
  const isDrained = phase === 'draining' || phase === 'rebooting';
  const wanted: Record<string, string | undefined> = {
    [REBOOT_CORDON]: isDrained ? String(wasOurs || !isCordoned) : phase === 'settling' ? 'false' : undefined,
    [REBOOT_BOOT]: phase === 'rebooting' ? target?.boot : undefined,
  };
  const reason = maintenanceOf(node)?.reason;
  if (turn && (isDrained || phase === 'settling')) {
    const until = turn.sinceMs + LIMITS_MS[phase] + MARK_MARGIN_MS;
    // The machine's own shutdown may have set a mark, which it also removes.
    if (reason === 'reboot' || !inMaintenance(node, nowMs))
      wanted[MAINTENANCE] = formatMaintenance({ reason: 'reboot', until });
  } else if (reason === 'reboot' && annotations[REBOOT_CORDON] !== undefined) wanted[MAINTENANCE] = undefined;
  const changes = Object.entries(wanted).filter(([key, value]) => annotations[key] !== value);
  const cordon = isDrained || (isCordoned && !wasOurs);
  if (changes.length === 0 && cordon === isCordoned) return undefined;
  return {
    metadata: { resourceVersion, annotations: Object.fromEntries(changes.map(([key, value]) => [key, value ?? null])) },
    ...(cordon === isCordoned ? {} : { spec: { unschedulable: cordon || null } }),
  };
}

/** The condition outlasts the window, so that a short one raises the alert too. */
export function unblockingPatch(node: Stored<Node>, round: Round | undefined, nowMs: number): object | undefined {
  const hasTurn = isActive(round) && round.queue[0]?.node === nameOf(node);
  return hasTurn || !requiresReboot(node) ? conditionPatch(node, REBOOT_BLOCKED, undefined, nowMs) : undefined;
}

export function failurePatch(node: Stored<Node>, round: Round | undefined, nowMs: number): object | undefined {
  const failure = round?.failures.find((one) => one.node === nameOf(node));
  return conditionPatch(node, REBOOT_FAILED, failure, nowMs);
}
