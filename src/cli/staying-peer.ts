/**
 * Through whom a peer is struck off: one that stays. A sequencer that strikes itself off is cut off by the others,
 * perhaps before it hears that it was done.
 */
import type { HttpClient } from '../client/http-client.js';
import type { ClusterStatus } from './commands/status.js';
import { isRecord } from '../base/is-record.js';
import { changeKubeconfig, listOf } from './kubeconfig-file.js';
import { chosenContext, credentialsOf, readKubeconfig, targetOf } from './kubeconfig.js';
import { connect, credentialsFor, kubeconfigFiles, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { connectDirectly, urlOf } from './peer-client.js';

type Known = Pick<ClusterStatus, 'self' | 'peers'>;

/** The peers to query instead; none if the queried peer stays. Pure. */
export function stayingPeers({ self, peers }: Known, leaving: string): Known['peers'] {
  if (self.name !== leaving && self.id !== leaving) return [];
  return peers.filter(
    ({ id, liveness, witness, address }) => id !== self.id && liveness === 'alive' && !witness && address !== undefined,
  );
}

/** The maximum number of peers to try; those behind a NAT do not respond. */
const MAX_TRIED = 8;

export async function connectToStaying(
  leaving: string,
  status: Known,
  flags: ConnectionFlags,
  context: CliContext,
): Promise<HttpClient> {
  for (const peer of stayingPeers(status, leaving).slice(0, MAX_TRIED)) {
    const client = await connectDirectly(peer, flags, context);
    if (client) return client;
  }
  return (await connect(flags, context)).client;
}

/** The server of the kubeconfig, if that is the leaving peer. Call this while that peer is still a member. */
export function serverOfLeaving(leaving: string, { self, peers }: Known, flags: ConnectionFlags, context: CliContext) {
  const { server, failover } = credentialsFor(flags, context);
  if (!failover) return undefined;
  const config = readKubeconfig(kubeconfigFiles(flags, context));
  const named = credentialsOf(config, chosenContext(config, flags.context)).server;
  const isLeaving = ({ id, name }: { id: string; name: string }) => id === leaving || name === leaving;
  const hasAnswered = named === server && isLeaving(self);
  return hasAnswered || peers.some((one) => isLeaving(one) && urlOf(one) === named) ? named : undefined;
}

/** skein finds another peer by itself, but kubectl knows only the kubeconfig's server. */
export async function replaceServer(
  gone: string,
  leaving: string,
  { self, peers }: Known,
  flags: ConnectionFlags,
  context: CliContext,
) {
  const others = peers.filter(
    ({ id, name, liveness, witness }) => ![id, name].includes(leaving) && liveness === 'alive' && !witness,
  );
  for (const peer of others
    .toSorted((a, b) => Number(b.id === self.id) - Number(a.id === self.id))
    .slice(0, MAX_TRIED)) {
    if (peer.address === undefined || !(await connectDirectly(peer, flags, context))) continue;
    const moved = (entry: Readonly<Record<string, unknown>>) => {
      const { cluster } = entry;
      return isRecord(cluster) && cluster['server'] === gone
        ? { ...entry, cluster: { ...cluster, server: urlOf(peer) } }
        : entry;
    };
    const config = readKubeconfig(kubeconfigFiles(flags, context));
    const { cluster: name } = targetOf(config, chosenContext(config, flags.context));
    const file = kubeconfigFiles(flags, context).find((one) => readKubeconfig([one]).clusters.has(name));
    if (file === undefined) break;
    await changeKubeconfig(file, (content) => ({
      ...content,
      clusters: listOf(content, 'clusters').map((one) => (one.name === name ? moved(one) : one)),
    }));
    return void context.stderr.write(`${file} named that peer, and now names ${peer.name} at ${urlOf(peer)}.\n`);
  }
  context.stderr.write(`Warning: your kubeconfig names that peer, ${gone}; give kubectl the address of another.\n`);
}
