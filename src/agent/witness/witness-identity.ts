/** Who a witness is: one file in its data directory, with its own key and what the cluster gave it. No key of the cluster is among it. */
import { open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { renameForGood } from '../../base/directories.js';
import type { MeshKeys } from '../../p2p/libp2p/identity.js';
import { hasIdentity, WITNESS_FILE } from '../../security/ca/has-identity.js';
import { FORMATS } from '../../store/formats.js';
import type { AgentConfig } from '../config.js';
import type { MeshEnrolment } from '../mesh.js';

interface WitnessIdentity {
  readonly nodeName: string;
  readonly clusterId: string;
  readonly caCertPem: string;
  readonly peerKey: Uint8Array;
  readonly membership: Uint8Array;
  readonly clusterSecret: MeshKeys;
}

/** On disk, bytes in base64. */
type Saved = Pick<WitnessIdentity, 'nodeName' | 'clusterId' | 'caCertPem'> &
  Readonly<Record<'peerKey' | 'membership' | 'prologue' | 'tag', string>>;

export async function enrolWitness(
  { clock }: { readonly clock: Clock },
  {
    dataDir,
    join: token,
    name,
    listenAddress,
    p2pPort,
  }: Pick<AgentConfig, 'dataDir' | 'join' | 'name' | 'listenAddress' | 'p2pPort'>,
  addresses: readonly string[],
): Promise<MeshEnrolment> {
  if (await hasIdentity(dataDir)) {
    throw new Error(`${dataDir} belongs to a full peer, not a witness: empty it, or name another with --data-dir`);
  }
  const present = await load(dataDir);
  if (present) return { identity: present, peers: [] };
  if (token === undefined) throw new Error('a witness joins an existing cluster: it needs --join TOKEN');
  // What only a first start needs is not kept in memory by the others.
  const [{ joinAsWitness }, { newPeerKey, peerIdOf }] = await Promise.all([
    import('../../security/ca/join-client.js'),
    import('../../p2p/libp2p/identity.js'),
  ]);
  const peerKey = await newPeerKey();
  const joiner = { nodeName: name, peerId: peerIdOf(peerKey), addresses, formats: FORMATS };
  const reply = await joinAsWitness(clock, token, joiner, { host: listenAddress ?? '0.0.0.0', port: p2pPort });
  const identity: WitnessIdentity = {
    nodeName: name,
    clusterId: reply.clusterId,
    caCertPem: reply.caCertPem,
    peerKey,
    membership: Buffer.from(reply.membership, 'base64'),
    clusterSecret: { prologue: Buffer.from(reply.prologue, 'base64'), tag: reply.tag },
  };
  await save(dataDir, identity);
  return { identity, peers: reply.peers, joinedFrom: reply.localAddress };
}

async function load(dataDir: string): Promise<WitnessIdentity | undefined> {
  const path = join(dataDir, WITNESS_FILE);
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  if (text === undefined) return undefined;
  try {
    const { peerKey, membership, prologue, tag, ...rest } = JSON.parse(text) as Saved;
    const bytes = (part: string) => new Uint8Array(Buffer.from(part, 'base64'));
    return {
      ...rest,
      peerKey: bytes(peerKey),
      membership: bytes(membership),
      clusterSecret: { prologue: bytes(prologue), tag },
    };
  } catch (cause) {
    throw new Error(`${path} cannot be read: empty ${dataDir} and join again`, { cause });
  }
}

async function save(dataDir: string, { peerKey, membership, clusterSecret, ...rest }: WitnessIdentity): Promise<void> {
  const text = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');
  const { prologue, tag } = clusterSecret;
  const saved: Saved = {
    ...rest,
    peerKey: text(peerKey),
    membership: text(membership),
    prologue: text(prologue),
    tag,
  };
  const path = join(dataDir, WITNESS_FILE);
  const file = await open(`${path}.new`, 'w', 0o600);
  try {
    await file.writeFile(`${JSON.stringify(saved, undefined, 2)}\n`);
    await file.sync();
  } finally {
    await file.close();
  }
  await renameForGood(`${path}.new`, path);
}
