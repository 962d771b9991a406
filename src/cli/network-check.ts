/** `skein check --network`: has every node test its paths to all others. */
import { pollUntil } from '../base/poll.js';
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
  const isProbed = async () => pairsOf(await ask()).every(({ reachable }) => reachable !== undefined);
  await pollUntil(context.clock, POLL_MS, PROBING_MS, isProbed);
  return networkFindings(await ask({ test: true }));
}
