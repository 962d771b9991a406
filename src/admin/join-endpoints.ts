/** The rules for joining this cluster, and its join tokens. */
import { badRequest, ApiError, type Status } from '../api/errors.js';
import { NODES } from '../api/resource.js';
import { kubernetesIp } from '../api/service-addresses.js';
import { isPeerNode } from '../api/skein/node-kinds.js';
import { workerIdOf } from '../api/workers/nodes.js';
import { rfc3339 } from '../base/clock.js';
import { uuid } from '../base/random.js';
import type { VersionRange } from '../base/version-range.js';
import type { Client } from '../client/client.js';
import type { ComponentBase } from '../client/component.js';
import type { PeerRemoval } from '../cluster/peer-removal.js';
import { Joins, type JoinsDeps, type JoinsSettings } from '../cluster/joining/joins.js';
import { meshKeysOf } from '../p2p/libp2p/identity.js';
import type { PeerId } from '../p2p/transport.js';
import { handleJoin } from '../security/ca/join-server.js';
import { parseToken, createToken } from '../security/ca/token.js';
import type { Keyring } from '../security/identity/keyring.js';
import { formatRefusal, FIRST_FORMAT, FORMATS } from '../api/formats.js';
import type { ObjectReader } from '../store/object-store.js';
import type { Replica } from '../store/replication/replica.js';
import type { AdminDeps } from './routes.js';
import { createTokenStore } from './tokens.js';

export interface JoinPolicyDeps extends ComponentBase, Pick<JoinsDeps, 'mesh' | 'address' | 'tls'> {
  readonly client: Client;
  readonly replica: Replica;
  readonly keyring: Keyring;
  /** No machine gets the keys during a rotation. */
  readonly rotation: { closedFor(what: string): string | undefined; refuseWhileRunning(what: string): void };
  /** `refusal` says why no worker may join now. */
  readonly workers: { refusal(): string | undefined };
}

export const isWorkerIn = (store: ObjectReader, name: string): boolean =>
  workerIdOf(store.get({ group: '', resource: 'nodes', namespace: '', name })) !== undefined;

/** A witness has no Node, and only peers can register one another. */
export const isFullPeerIn = (replica: Replica, name: string): boolean =>
  replica.registry?.peers.some((peer) => peer.name === name) === true &&
  isPeerNode(replica.list(NODES).find(({ metadata }) => metadata.name === name));

/** Creates the endpoints, and starts accepting the joins that witnesses forward. */
export function joinEndpoints(
  deps: JoinPolicyDeps,
  config: JoinsSettings & { readonly certificateHours: number },
): Pick<AdminDeps, 'join' | 'tokens'> {
  const { clock, random, log, replica, keyring, rotation } = deps;
  const { clusterId, clusterCidr, serviceCidr } = keyring.identity;
  const { membership } = deps.mesh;
  const tokens = createTokenStore(deps.client);
  // Read together, so that a join that spans a switch of keys gets one set.
  const joinKeys = ({ ca, identity: { clusterSecret, caChain, formerCaHashes } } = keyring) => ({
    ca,
    clusterSecret,
    caChain,
    formerCaHashes,
    handshakeKeys: () => meshKeysOf(clusterSecret),
    closed: rotation.closedFor('a join'),
  });
  const joinDeps = {
    isWorker: (name: string) => isWorkerIn(replica, name),
    clock,
    random,
    log,
    tokens,
    facts: { clusterId, clusterCidr, serviceCidr },
    serviceIp: kubernetesIp(serviceCidr),
    certificateLifeMs: config.certificateHours * 3_600_000,
    holdersOf: (name: string) =>
      membership
        .members()
        .filter((member) => member.name === name)
        .map(({ id, liveness, witness }) => ({ peerId: id, alive: liveness !== 'dead', witness: witness === true }))
        .concat(
          // Registered peers that were not heard from since this one started.
          (replica.registry?.peers ?? [])
            .filter((peer) => peer.name === name)
            .map(({ id, witness }) => ({ peerId: id as PeerId, alive: false, witness: witness === true })),
        ),
    unfit: (formats: VersionRange) =>
      formatRefusal({ formats: FORMATS, level: replica.level }, { formats, level: FIRST_FORMAT }),
    peers: () => joins.peers(),
  };
  const joins: Joins = new Joins(
    {
      ...deps,
      handle: (body, witness) => handleJoin({ ...joinDeps, ...joinKeys() }, body, witness),
      isAlone: () => replica.registry?.peers.length === 1,
    },
    config,
  );
  joins.listen();
  return {
    join: (body, witness, localAddress) => joins.atApi(body, witness, localAddress),
    tokens: tokenEndpoints(deps, tokens, joins),
  };
}

function tokenEndpoints(
  { clock, random, keyring, rotation, workers }: JoinPolicyDeps,
  tokens: ReturnType<typeof createTokenStore>,
  joins: Joins,
): AdminDeps['tokens'] {
  const { clusterId } = keyring.identity;
  return {
    create: async (ttlSeconds, { witness, worker, node }, { address: named, dial }) => {
      rotation.refuseWhileRunning('a join token');
      const refusal = worker ? workers.refusal() : undefined;
      if (refusal !== undefined) throw badRequest(refusal);
      const target = dial === undefined ? undefined : joins.dialTarget(dial);
      const ttlMs = ttlSeconds * 1000;
      const request = {
        addresses: joins.addresses(named),
        caHash: keyring.ca.hash,
        ...(keyring.identity.caChain ? { clusterId } : {}),
        ttlMs,
        witness,
        worker,
        ...(node === undefined ? {} : { node }),
        dials: target !== undefined,
      };
      const token = await createToken({ clock, random, store: tokens }, request);
      const { id, expiresMs } = parseToken(token, clock.nowMs());
      if (target) joins.dial(id, target, ttlMs);
      return {
        token,
        id,
        expires: rfc3339(expiresMs),
        address: named,
        dial,
        ...(witness ? { witness } : {}),
        ...(worker ? { worker } : {}),
      };
    },
    list: async () =>
      (await tokens.list()).map(({ id, expiresMs, witness, worker }) => ({
        id,
        expires: rfc3339(expiresMs),
        ...(witness ? { witness } : {}),
        ...(worker ? { worker } : {}),
      })),
    revoke: (id) => {
      joins.revoked(id);
      return tokens.revoke(id);
    },
  };
}

/** Removes a worker by deleting its Node, and a peer through the sequencer. The replica must be current. */
export async function removeMachine(
  { random, client, replica }: Pick<JoinPolicyDeps, 'random' | 'client' | 'replica'>,
  name: string,
  force: boolean,
): Promise<unknown> {
  if (isWorkerIn(replica, name) && !replica.registry?.peers.some((peer) => peer.name === name)) {
    await client.delete(NODES, '', name);
    return { worker: name };
  }
  const request: PeerRemoval = { removePeer: { name, force } };
  const { code, body } = await replica.write(uuid(random), request);
  if (code >= 300) throw ApiError.fromStatus(body as Partial<Status>);
  return body;
}
