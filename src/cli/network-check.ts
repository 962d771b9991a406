/** `skein check --network`: has every node test its paths to all others. */
import { NETWORK_PATH, pairsOf, type NetworkReport } from '../api/skein/network-report.js';
import type { Finding } from '../installation/checks.js';
import { connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { networkFindings } from './printers/network.js';

/** How long the first probes of a node that has just started may take, in milliseconds. */
const PROBING_MS = 10_000;
const POLL_MS = 500;

export async function examineNetwork(flags: ConnectionFlags, context: CliContext): Promise<Finding[]> {
  const { client } = await connect(flags, context);
  const ask = (query = {}) => client.connection.json<NetworkReport>({ path: NETWORK_PATH, query });
  const { clock } = context;
  const deadlineMs = clock.monotonicMs() + PROBING_MS;
  while (clock.monotonicMs() < deadlineMs && pairsOf(await ask()).some(({ reachable }) => reachable === undefined)) {
    await clock.sleep(POLL_MS);
  }
  return networkFindings(await ask({ test: true }));
}
