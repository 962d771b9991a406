/**
 * A witness's identity: one file in its data directory, with its own key and what the cluster gave it. It holds none of
 * the cluster's keys.
 */
import { open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { renameForGood } from '../../base/directories.js';
import type { MeshKeys } from '../../p2p/libp2p/identity.js';
import { tokenStanding, withFormerCa } from '../../security/ca/ca-hash.js';
import { hasIdentity, WITNESS_FILE } from '../../security/ca/has-identity.js';
import type { OwnRotation } from '../../security/ca/identity-store.js';
import type { WitnessGrant } from '../../security/ca/join-protocol.js';
import { parseToken } from '../../security/ca/token.js';
import { FORMATS } from '../../api/formats.js';
import type { EnrolmentSettings } from './enrolment.js';
import type { MeshEnrolment } from './mesh-admission.js';

export interface WitnessIdentity {
  readonly nodeName: string;
  readonly clusterId: string;
  readonly caCertPem: string;
  readonly peerKey: Uint8Array;
  readonly membership: Uint8Array;
  readonly clusterSecret: MeshKeys;
  readonly rotation?: OwnRotation<WitnessGrant> | undefined;
  readonly formerCaHashes?: readonly string[];
}

type GrantedKeys = Pick<WitnessIdentity, 'caCertPem' | 'membership' | 'clusterSecret'>;

const bytesOf = (base64: string) => new Uint8Array(Buffer.from(base64, 'base64'));
const base64Of = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');

export const keysIn = ({ caCertPem, membership, prologue, tag }: WitnessGrant): GrantedKeys => ({
  caCertPem,
  membership: bytesOf(membership),
  clusterSecret: { prologue: bytesOf(prologue), tag },
});

export const grantOf = ({ caCertPem, membership, clusterSecret }: GrantedKeys): WitnessGrant => ({
  caCertPem,
  membership: base64Of(membership),
  prologue: base64Of(clusterSecret.prologue),
  tag: clusterSecret.tag,
});

/** The format on disk, with bytes in base64. */
type Saved = Pick<WitnessIdentity, 'nodeName' | 'clusterId' | 'caCertPem'> &
  Readonly<Record<'peerKey' | 'membership' | 'prologue' | 'tag', string>>;

export async function enrolWitness(
  { clock }: { readonly clock: Clock },
  { dataDir, join: token, name, listenAddress, p2pPort }: EnrolmentSettings,
  addresses: readonly string[],
): Promise<MeshEnrolment & { readonly identity: WitnessIdentity }> {
  if (await hasIdentity(dataDir)) {
    throw new Error(
      `${dataDir} belongs to a full peer, not a witness: run "skein reset", or name another with --data-dir`,
    );
  }
  const present = await load(dataDir);
  if (present && !isNewer(present, token)) return { identity: present, peers: [] };
  if (token === undefined) throw new Error('a witness joins an existing cluster: it needs --join TOKEN');
  // What only a first start needs is not kept in memory by the others.
  const [{ joinAsWitness }, { newPeerKey, peerIdOf }] = await Promise.all([
    import('../../security/ca/join-client.js'),
    import('../../p2p/libp2p/identity.js'),
  ]);
  const peerKey = present?.peerKey ?? (await newPeerKey());
  const nodeName = present?.nodeName ?? name;
  const joiner = { nodeName, peerId: peerIdOf(peerKey), addresses, formats: FORMATS };
  const reply = await joinAsWitness(clock, token, joiner, { host: listenAddress ?? '0.0.0.0', port: p2pPort });
  if (present && reply.clusterId !== present.clusterId) throw new Error('the join token leads to another cluster');
  const identity: WitnessIdentity = {
    nodeName,
    clusterId: reply.clusterId,
    peerKey,
    ...keysIn(reply),
    ...(present && { formerCaHashes: withFormerCa(present.formerCaHashes, present.caCertPem) }),
  };
  await saveWitness(dataDir, identity);
  return { identity, peers: reply.peers, joinedFrom: reply.localAddress };
}

/** Whether the token is for keys that the cluster got while this witness was away. */
function isNewer(present: WitnessIdentity, token: string | undefined): boolean {
  try {
    return token !== undefined && tokenStanding(present, parseToken(token, 0)) === 'newer';
  } catch {
    // A witness that has joined needs no token.
    return false;
  }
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
    return { ...rest, peerKey: bytesOf(peerKey), ...keysIn({ caCertPem: rest.caCertPem, membership, prologue, tag }) };
  } catch (cause) {
    throw new Error(`${path} cannot be read: empty ${dataDir} and join again`, { cause });
  }
}

export async function saveWitness(dataDir: string, identity: WitnessIdentity): Promise<void> {
  const { peerKey, membership: _membership, clusterSecret: _secret, ...rest } = identity;
  const saved: Saved = { ...rest, peerKey: base64Of(peerKey), ...grantOf(identity) };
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
