/** Writes what a shutdown leaves on the Node, and removes it after the boot. */
import type { Stored } from '../../api/object.js';
import { isConflict } from '../../api/errors.js';
import { formatMaintenance, inMaintenance, MAINTENANCE, maintenanceOf } from '../../api/skein/maintenance.js';
import { isReady } from '../../api/readiness.js';
import { NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import { backoffMs } from '../../base/backoff.js';
import { rfc3339 } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { conditionOf, ORDERLY_SHUTDOWN, type Problem } from './condition.js';
import type { ShutdownDeps } from './parts.js';

const CONFLICT_TRIES = 10;
const RETRY = { baseMs: 200, maxMs: 10_000 };

/** The write names the version that was read, so that it never replaces a mark that another client has just set. */
function writeMark({ client }: ShutdownDeps, { metadata }: Stored<Node>, mark: string | null): Promise<Node> {
  const { name, resourceVersion } = metadata;
  return client.patch(NODES, '', name, 'merge', {
    metadata: { resourceVersion, annotations: { [MAINTENANCE]: mark } },
  });
}

/** Marks the node as away on purpose. The mark of a reboot stays: whatever set it also removes it. */
export async function markAway(deps: ShutdownDeps, nodeName: string, until: number): Promise<void> {
  for (let tries = 1; ; tries++) {
    const node = await deps.client.get(NODES, '', nodeName);
    if (inMaintenance(node, deps.clock.nowMs()) && maintenanceOf(node)?.reason === 'reboot') return;
    try {
      await writeMark(deps, node, formatMaintenance({ reason: 'shutdown', until }));
      return;
    } catch (error) {
      if (!isConflict(error) || tries === CONFLICT_TRIES) throw error;
    }
  }
}

/** Reports the problem, or that there is none, and removes a shutdown's mark once the node is ready. Keeps trying. */
export async function reportReturn(
  deps: ShutdownDeps,
  nodeName: string,
  problem: Problem | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { client, clock, log } = deps;
  for (let tries = 0; !signal.aborted; tries++) {
    try {
      const node = await writeCondition(deps, await client.get(NODES, '', nodeName), problem);
      if (maintenanceOf(node)?.reason !== 'shutdown' || signal.aborted) return;
      if (isReady(node)) {
        await writeMark(deps, node, null);
        return;
      }
    } catch (error) {
      log.debug('cannot update the Node after a shutdown yet', { error: errorText(error) });
    }
    await clock.sleep(backoffMs(tries, RETRY), signal).catch(() => undefined);
  }
}

async function writeCondition({ client, clock }: ShutdownDeps, node: Stored<Node>, problem: Problem | undefined) {
  if (conditionOf(node)?.message === problem?.message) return node;
  const { name, resourceVersion } = node.metadata;
  const conditions = (node.status?.conditions ?? []).filter(({ type }) => type !== ORDERLY_SHUTDOWN);
  const lastTransitionTime = rfc3339(clock.nowMs());
  if (problem) conditions.push({ type: ORDERLY_SHUTDOWN, status: 'False', ...problem, lastTransitionTime });
  const patch = { metadata: { resourceVersion }, status: { conditions } };
  return client.patch(NODES, '', name, 'merge', patch, { subresource: 'status' });
}
