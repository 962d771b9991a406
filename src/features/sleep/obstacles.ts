/** What keeps an idle pod awake because its sleep would do harm. */
import type { SyncedPod } from '../../node/kubelet/pod-sleep.js';
import type { Kernel } from './kernel.js';
import { canBeReached, deafContainerOf, writersOf } from './plan.js';
import type { Sockets } from './sockets.js';

const RISK = 'Killing it could lose what it writes to its volumes';

/** The end of the sentence "The pod stays awake, because". */
export async function obstacleNow(
  synced: SyncedPod,
  { listening }: Sockets,
  kernel: Pick<Kernel, 'swallowsSignals'> | undefined,
): Promise<string | undefined> {
  if (listening.size === 0) return 'it listens on no TCP or UDP port, so nothing would wake it';
  if (!canBeReached(synced.pod, listening))
    return `it has only UDP ports that it does not declare, such as ${[...listening][0]}, so nothing would wake it`;
  const deaf = deafContainerOf(synced);
  if (deaf) return `container ${deaf.name} did not end within its grace period after its stop signal. ${RISK}`;
  for (const { name, pid } of writersOf(synced)) {
    if (await kernel?.swallowsSignals(pid))
      return `container ${name} runs a shell that passes on no stop signal. ${RISK}. Start the program with \`exec\``;
  }
  return undefined;
}
