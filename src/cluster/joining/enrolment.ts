/** Establishes this machine's identity: it founds a cluster, joins one, or returns to one. */
import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join as joinPath } from 'node:path';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import { newPeerKey, peerIdOf } from '../../p2p/libp2p/identity.js';
import { ClusterCa } from '../../security/ca/authority.js';
import { tokenStanding, withFormerCa } from '../../security/ca/ca-hash.js';
import { foundCluster, joinedIdentity, renewCertificate } from '../../security/ca/founding.js';
import {
  completeReplacement,
  loadIdentity,
  replaceIdentity,
  saveIdentity,
  type NodeIdentity,
} from '../../security/ca/identity-store.js';
import { join } from '../../security/ca/join-client.js';
import { issueMembership } from '../../security/ca/join-server.js';
import { parseToken } from '../../security/ca/token.js';
import { JOINER_CLAIMS } from '../../api/previous-release.js';
import { FORMATS } from '../../api/formats.js';
import { NAME_TAKEN_FILE } from '../node-name-claim.js';
import { readFoundingFacts, removeFoundingFacts } from './founding-file.js';
import type { AddressSettings, MachineNames } from './machine-names.js';
import { foundingRanges, machineRangeWarning, type FoundingRanges } from './pod-range.js';
import { kubernetesIp } from '../../api/service-addresses.js';

export interface Enrolment {
  /** The identity at startup: a rotation replaces the keys in it, and `ca`. See `Keyring`. */
  readonly identity: NodeIdentity;
  readonly ca: ClusterCa;
  /** The peers to dial first, from the join response. */
  readonly peers: readonly { readonly id?: string; readonly addresses: readonly string[] }[];
  /** Asks the peers of the join token where the others are: of a machine that belongs to its cluster already. */
  readonly askToken?: () => Promise<Enrolment['peers']>;
  /** The address of this machine from which it has just joined. */
  readonly joinedFrom?: string | undefined;
  /** An empty store may found the state: false for a peer that joined and has not caught up. */
  readonly founded: boolean;
  /**
   * Is present from when this machine creates a cluster from nothing, not from a backup, until `configured` says that
   * the defaults for new clusters are stored.
   */
  readonly newCluster?: { readonly configured: () => Promise<void> };
}

/**
 * Marks the data directory of the machine that founded the cluster: the only one whose empty store is the cluster's.
 */
const FOUNDER_FILE = 'founder';
/** Keeps {@link Enrolment.newCluster} for the next start, in case the first one fails. */
const NEW_CLUSTER_FILE = 'new-cluster';

export interface EnrolmentSettings extends AddressSettings {
  readonly dataDir: string;
  readonly name: string;
  readonly join?: string | undefined;
  readonly p2pPort: number;
  readonly certificateHours: number;
  readonly clusterCidr?: string | undefined;
  readonly serviceCidr: string;
}

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
}

/** Loads the identity of the data directory, or makes one. Errors are one line each. */
export async function enrol(deps: Deps, config: EnrolmentSettings, names: MachineNames): Promise<Enrolment> {
  const enrolment = await findIdentity(deps, config, names);
  const warning = machineRangeWarning(enrolment.identity.clusterCidr, names.addresses);
  if (warning !== undefined) deps.log.warn(warning);
  const mark = joinPath(config.dataDir, NEW_CLUSTER_FILE);
  if (!enrolment.founded || !existsSync(mark)) return enrolment;
  return { ...enrolment, newCluster: { configured: () => rm(mark, { force: true }) } };
}

async function findIdentity(deps: Deps, config: EnrolmentSettings, names: MachineNames): Promise<Enrolment> {
  await mkdir(config.dataDir, { recursive: true, mode: 0o700 });
  const token = config.join === undefined ? undefined : parseTokenLoosely(config.join);
  await completeReplacement(config.dataDir);
  const present = await loadIdentity(config.dataDir, token);
  if (present && token && config.join !== undefined && tokenStanding(present, token) === 'newer')
    return rejoin(deps, config, config.join, present, names);
  if (present) return comeBack(deps, config, await named(deps, config, present), names);
  const restored = await readFoundingFacts(config.dataDir);
  if (restored && config.join !== undefined) {
    throw new Error(`${config.dataDir} was restored from a backup and creates a new cluster: start it without --join`);
  }
  const peerKey = await newPeerKey();
  const keys = { nodeName: config.name, peerId: peerIdOf(peerKey), peerKey };
  if (config.join === undefined) {
    const { clusterCidr, serviceCidr, warning }: FoundingRanges = restored ?? foundingRanges(config, names.addresses);
    if (warning !== undefined) deps.log.warn(warning);
    const identity = await foundCluster(deps, keys, {
      clusterCidr,
      serviceCidr,
      serviceIp: kubernetesIp(serviceCidr),
      ...names,
      lifeMs: config.certificateHours * 3_600_000,
      ...(restored?.keys ? { keys: restored.keys } : {}),
    });
    const mark = joinPath(config.dataDir, NEW_CLUSTER_FILE);
    if (restored || existsSync(joinPath(config.dataDir, 'store'))) await rm(mark, { force: true });
    else await writeFile(mark, '', { mode: 0o600 });
    return finish(deps, config, identity, [], true);
  }
  const result = await joinAs(deps, config, config.join, keys, names);
  const enrolment = await finish(deps, config, joinedIdentity(keys, result), result.peers, false);
  return { ...enrolment, joinedFrom: result.localAddress };
}

function joinAs(
  { clock }: Deps,
  config: EnrolmentSettings,
  token: string,
  { nodeName, peerId }: Pick<NodeIdentity, 'nodeName' | 'peerId'>,
  names: MachineNames,
) {
  const addresses = [...names.addresses, ...names.dnsNames];
  const joiner = { nodeName, peerId, addresses, formats: FORMATS, ...JOINER_CLAIMS };
  return join(clock, token, joiner, { host: config.listenAddress ?? '0.0.0.0', port: config.p2pPort });
}

/** Gets the keys of a rotation that this machine missed. It stays the same peer, with its store and its volumes. */
async function rejoin(
  deps: Deps,
  config: EnrolmentSettings,
  token: string,
  before: NodeIdentity,
  names: MachineNames,
): Promise<Enrolment> {
  const result = await joinAs(deps, config, token, before, names);
  if (result.clusterId !== before.clusterId) throw new Error('the join token leads to another cluster');
  const identity: NodeIdentity = {
    ...joinedIdentity(before, result),
    formerCaHashes: withFormerCa(result.formerCaHashes, before.caCertPem),
    // Only this peer's store key remains to be replaced.
    rotation: { id: '', stage: 'retired', peers: [] },
  };
  await replaceIdentity(config.dataDir, identity);
  deps.log.info("joined again with the cluster's new keys");
  return { ...(await comeBack(deps, config, identity, names)), peers: result.peers };
}

/** The token's CA hash, without asking whether it has expired: a machine that has joined already only compares it. */
function parseTokenLoosely(text: string) {
  return parseToken(text, 0);
}

/**
 * Gives this machine its new name when another one took the old: not otherwise, for host names change, and the node
 * with its pods has to stay.
 */
async function named(deps: Deps, config: EnrolmentSettings, identity: NodeIdentity): Promise<NodeIdentity> {
  const taken = joinPath(config.dataDir, NAME_TAKEN_FILE);
  if (config.name === identity.nodeName || !existsSync(taken)) return identity;
  const ca = await ClusterCa.load(deps, identity.caCertPem, identity.caKeyPem);
  const { peerId } = identity;
  const membership = issueMembership(ca, identity.clusterId, { nodeName: config.name, peerId });
  const { certPem, keyPem } = await ca.issueServing({ nodeName: config.name, peerId, addresses: [] });
  const renamed = { ...identity, nodeName: config.name, membership, certPem, keyPem };
  await saveIdentity(config.dataDir, renamed);
  await rm(taken, { force: true });
  deps.log.info('this machine has another name', { before: identity.nodeName, now: config.name });
  return renamed;
}

async function comeBack(
  deps: Deps,
  config: EnrolmentSettings,
  identity: NodeIdentity,
  names: MachineNames,
): Promise<Enrolment> {
  const renewed = await renewCertificate(deps, config.dataDir, identity, {
    ...names,
    serviceIp: kubernetesIp(identity.serviceCidr),
    lifeMs: config.certificateHours * 3_600_000,
  });
  const ca = await ClusterCa.load(deps, renewed.caCertPem, renewed.caKeyPem);
  const { join: token } = config;
  const parsed = token === undefined ? undefined : parseTokenLoosely(token);
  const { nodeName, peerId } = renewed;
  const joiner = { nodeName, peerId, addresses: names.addresses, formats: FORMATS, ...JOINER_CLAIMS };
  return {
    identity: renewed,
    ca,
    peers: [],
    // What else the answer holds is what this machine has.
    ...(token === undefined || !parsed || parsed.dials || tokenStanding(renewed, parsed) !== 'current'
      ? {}
      : { askToken: async () => (await join(deps.clock, token, joiner)).peers }),
    founded: existsSync(joinPath(config.dataDir, FOUNDER_FILE)),
  };
}

async function finish(
  deps: Deps,
  config: EnrolmentSettings,
  identity: NodeIdentity,
  peers: Enrolment['peers'],
  founded: boolean,
): Promise<Enrolment> {
  if (founded) await writeFile(joinPath(config.dataDir, FOUNDER_FILE), `${identity.clusterId}\n`, { mode: 0o600 });
  await saveIdentity(config.dataDir, identity);
  await removeFoundingFacts(config.dataDir);
  const ca = await ClusterCa.load(deps, identity.caCertPem, identity.caKeyPem);
  return { identity, ca, peers, founded };
}
