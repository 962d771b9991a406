/** The first peer's side: a cluster out of nothing, and the pieces that founder and joiner use alike. */
import type { Clock } from '../../base/clock.js';
import { uuid, type Random } from '../../base/random.js';
import { ClusterCa, isServingCurrent, type ServingRequest } from './authority.js';
import { saveCertificate, type NodeIdentity } from './identity-store.js';
import type { JoinResult } from './join-client.js';
import { issueMembership } from './join-server.js';
import { renewalDue } from './pem.js';

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
}

/** A peer's identity before it belongs to a cluster. */
export interface PeerKeys {
  readonly nodeName: string;
  readonly peerId: string;
  readonly peerKey: Uint8Array;
}

/** What a cluster's trust rests on. */
export interface ClusterKeys {
  readonly caCertPem: string;
  readonly caKeyPem: string;
  readonly clusterSecret: Uint8Array;
}

/** Makes a cluster with a new id, its first member this peer. CA and secret are new too, unless they are given. */
export async function foundCluster(
  deps: Deps,
  peer: PeerKeys,
  options: {
    readonly clusterCidr: string;
    readonly serviceCidr: string;
    readonly serviceIp: string;
    readonly addresses: readonly string[];
    readonly dnsNames?: readonly string[];
    /** How long the peer's certificate lives, in milliseconds; a year by default. */
    readonly lifeMs?: number;
    readonly keys?: ClusterKeys;
  },
): Promise<NodeIdentity> {
  const clusterId = uuid(deps.random);
  const { keys } = options;
  const ca = keys ? await ClusterCa.load(deps, keys.caCertPem, keys.caKeyPem) : await ClusterCa.create(deps, clusterId);
  const { nodeName } = peer;
  const { certPem, keyPem } = await ca.issueServing({
    nodeName,
    peerId: peer.peerId,
    addresses: options.addresses,
    dnsNames: options.dnsNames ?? [],
    ...(options.lifeMs === undefined ? {} : { lifeMs: options.lifeMs }),
    serviceIp: options.serviceIp,
  });
  return {
    ...peer,
    clusterId,
    clusterCidr: options.clusterCidr,
    serviceCidr: options.serviceCidr,
    membership: issueMembership(ca, clusterId, peer),
    clusterSecret: keys?.clusterSecret ?? deps.random.bytes(32),
    caCertPem: ca.certPem,
    caKeyPem: ca.keyPem,
    certPem,
    keyPem,
  };
}

/** The identity that a successful join gives. */
export function joinedIdentity(peer: PeerKeys, result: JoinResult): NodeIdentity {
  return {
    nodeName: peer.nodeName,
    peerId: peer.peerId,
    peerKey: peer.peerKey,
    clusterId: result.clusterId,
    clusterCidr: result.clusterCidr,
    serviceCidr: result.serviceCidr,
    caCertPem: result.caCertPem,
    caKeyPem: result.caKeyPem,
    ...(result.caChain ? { caChain: result.caChain } : {}),
    ...(result.formerCaHashes ? { formerCaHashes: result.formerCaHashes } : {}),
    certPem: result.certPem,
    keyPem: result.keyPem,
    membership: Buffer.from(result.membership, 'base64'),
    clusterSecret: Buffer.from(result.clusterSecret, 'base64'),
  };
}

/**
 * Renews the peer's certificate when two thirds of its lifetime are over, or when it lacks a requested name or address.
 * Saves and then returns the identity to use from now on.
 */
export async function renewCertificate(
  deps: Deps,
  dataDir: string,
  identity: NodeIdentity,
  request: Omit<ServingRequest, 'nodeName' | 'peerId'>,
): Promise<NodeIdentity> {
  const whole = { ...request, nodeName: identity.nodeName, peerId: identity.peerId };
  if (!renewalDue(identity.certPem, deps.clock.nowMs()) && isServingCurrent(identity.certPem, whole)) return identity;
  const ca = await ClusterCa.load(deps, identity.caCertPem, identity.caKeyPem);
  const { certPem, keyPem } = await ca.issueServing(whole);
  await saveCertificate(dataDir, certPem, keyPem);
  return { ...identity, certPem, keyPem };
}

export { verifyHello, membershipHello, type PeerFormats } from './hello.js';
