/**
 * What a simulated peer does for `skein peer promote` and `demote`: the real tokens, admission and removal of a peer,
 * and the upkeep that completes a promotion, without HTTPS and certificates.
 */
import { generateKeyPairSync } from 'node:crypto';
import { isWorkerIn, removeMachine } from '../../src/admin/join-endpoints.js';
import { createTokenStore } from '../../src/admin/tokens.js';
import { NODES } from '../../src/api/resource.js';
import { subscription } from '../../src/base/lifecycle.js';
import type { ComponentBase } from '../../src/client/component.js';
import { Informer } from '../../src/client/informer.js';
import type { ApiPipeline } from '../../src/control/apiserver/pipeline.js';
import { storeFailure } from '../../src/control/apiserver/reads/object-reads.js';
import type { Membership } from '../../src/p2p/membership.js';
import type { ClusterCa } from '../../src/security/ca/authority.js';
import type { ClusterFacts } from '../../src/security/ca/join-protocol.js';
import { handleJoin, type JoinServerDeps } from '../../src/security/ca/join-server.js';
import { createToken, parseToken, type JoinToken } from '../../src/security/ca/token.js';
import type { Replica } from '../../src/store/replication/replica.js';
import { WorkerDirectory } from '../../src/features/workers/peer/directory.js';
import { workerUpkeep } from '../../src/features/workers/peer/upkeep.js';

/** As `skein peer promote` and `demote`. */
const TOKEN_MS = 3_600_000;

export interface RoleApiDeps {
  readonly membership: Membership;
  readonly replica: Replica;
  readonly pipeline: ApiPipeline;
  readonly facts: ClusterFacts;
}

/** Nobody reads what it signs, so its random key does not affect a history. */
function unusedCa(): ClusterCa {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  const keyPem = privateKey.export({ type: 'pkcs8', format: 'pem' });
  return { keyPem, certPem: '', signServingRequest: () => Promise.resolve('') } as unknown as ClusterCa;
}

export function createRoleApi(base: ComponentBase, { membership, replica, pipeline, facts }: RoleApiDeps) {
  const { client, reads } = pipeline;
  const { self } = membership;
  const tokens = createTokenStore(client);
  const nodes = new Informer({ ...base, client }, NODES);
  const directory = new WorkerDirectory();
  nodes.addHandler(directory);
  const own = { identity: { nodeName: self.name }, mesh: { peerMesh: { selfId: self.id } } };
  const certificates = { refresh: () => Promise.resolve() };
  const { upkeep, onWorkers } = workerUpkeep(base, { ...own, certificates, replica, api: pipeline, directory }, nodes);
  const joinDeps: Omit<JoinServerDeps, 'ca'> = {
    ...base,
    tokens,
    facts,
    clusterSecret: new Uint8Array(),
    handshakeKeys: () => ({ prologue: new Uint8Array(), tag: '' }),
    serviceIp: '',
    certificateLifeMs: 0,
    isWorker: (name) => isWorkerIn(replica, name),
    holdersOf: (name) =>
      membership
        .members()
        .filter((member) => member.name === name)
        .map(({ id, liveness }) => ({ peerId: id, alive: liveness !== 'dead' })),
    unfit: () => undefined,
    peers: () => [],
  };
  return {
    services: [subscription('worker-listeners', () => directory.onChange(onWorkers)), nodes, upkeep],
    async createToken(node: string, worker: boolean): Promise<JoinToken> {
      const request = { addresses: [`${self.name}:6443`], caHash: 'h', ttlMs: TOKEN_MS, worker, node };
      return parseToken(await createToken({ ...base, store: tokens }, request), 0);
    },
    revokeToken: ({ id }: JoinToken) => tokens.revoke(id),
    /** Answers the join of a promoted worker. */
    join(nodeName: string, { id, secret }: JoinToken) {
      const body = { tokenId: id, tokenSecret: secret, nodeName, peerId: 'new', addresses: [], csrPem: 'a request' };
      return handleJoin({ ...joinDeps, ca: unusedCa() }, Buffer.from(JSON.stringify(body)));
    },
    async removePeer(peerId: string): Promise<unknown> {
      await reads.fresh(undefined);
      return removeMachine({ random: base.random, client, replica }, peerId, false).catch((error: unknown) => {
        // As the HTTP server does for every route.
        throw storeFailure(error, true);
      });
    },
  };
}

export type RoleApi = ReturnType<typeof createRoleApi>;
