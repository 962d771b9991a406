/** `skein upgrade --finish`: gives up the way back before its time has passed. */
import { CONFIGMAPS } from '../api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE, type UpgradeProgress } from '../api/skein/cluster-level.js';
import { poll } from '../base/poll.js';
import { printable } from '../base/printable.js';
import { rfc3339 } from '../base/rfc3339.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';
import { renewRunners } from './git/renewal.js';
import { progress } from './service.js';

interface Status {
  readonly level: number;
  readonly peers: readonly { readonly formats?: { readonly newest: number } }[];
  readonly upgrade?: UpgradeProgress;
}

const POLL_MS = 500;
const LIMIT_MS = 120_000;
/** A machine that has just started with the new build needs a moment to say so. */
const ANNOUNCE_MS = 10_000;

export async function finishUpgrade(client: HttpClient, context: CliContext): Promise<void> {
  const { clock } = context;
  const say = progress(context);
  await renewRunners(client, say);
  const beganMs = clock.monotonicMs();
  const level = await poll(clock, POLL_MS, LIMIT_MS, async (isLate) => {
    const status = await client.connection.json<Status>({ path: '/skein/v1/status' });
    const { upgrade } = status;
    const isBehind = status.peers.some(({ formats }) => formats !== undefined && formats.newest > status.level);
    if (!upgrade && !isBehind) return status.level;
    // A peer that is not upgraded knows of no upgrade.
    const waitingFor = upgrade?.waitingFor ?? ['the peer that was asked'];
    if (waitingFor.length > 0 && clock.monotonicMs() - beganMs > ANNOUNCE_MS)
      throw new CliError(printable(`upgrade ${waitingFor.join(', ')} first, or remove what is gone`));
    if (isLate()) {
      const why = upgrade?.failure ?? 'it needs a majority of the peers';
      throw new CliError(printable(`the upgrade is not finished, and the cluster keeps trying: ${why}`));
    }
    // The deadline is stored once every machine is upgraded. The epoch has passed by any peer's clock.
    if (upgrade?.canGoBack && waitingFor.length === 0 && Date.parse(upgrade.rollbackUntil ?? '') > 0)
      await client.patch(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME, 'merge', { data: { rollbackUntil: rfc3339(0) } });
    return undefined;
  });
  say(`the upgrade is finished: the cluster is at level ${level}`);
}
