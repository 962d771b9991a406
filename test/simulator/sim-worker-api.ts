/**
 * What a simulated peer does for workers: the real join, feed, authorizer and admission, without HTTPS and
 * certificates.
 */
import { createTokenStore } from '../../src/admin/tokens.js';
import { workerScopesOf } from '../../src/features/workers/guards.js';
import { FeedHub } from '../../src/features/workers/peer/feed-hub.js';
import { workerHandlers } from '../../src/features/workers/peer/handlers.js';
import { joinWorker } from '../../src/features/workers/peer/join.js';
import type { ComponentBase } from '../../src/client/component.js';
import type { FeedInfo } from '../../src/api/workers/protocol.js';
import type { Service } from '../../src/base/lifecycle.js';
import { majorityState } from '../../src/cluster/majority-state.js';
import { isRunning, readRotation } from '../../src/features/rotation/record.js';
import { InProcessClient } from '../../src/control/apiserver/client.js';
import type { ApiPipeline } from '../../src/control/apiserver/pipeline.js';
import type { UserInfo } from '../../src/security/authn/user.js';
import type { ClusterFacts } from '../../src/security/ca/join-protocol.js';
import { createToken, parseToken, type JoinToken } from '../../src/security/ca/token.js';
import type { Replica } from '../../src/store/replication/replica.js';
import { FORMATS } from '../../src/api/formats.js';
import type { SimKeys } from './sim-keys.js';

const TOKEN_MS = 3_600_000;

export interface WorkerApiDeps {
  readonly id: string;
  readonly replica: Replica;
  readonly pipeline: ApiPipeline;
  readonly keys: SimKeys;
  readonly facts: ClusterFacts;
}

export function createWorkerApi(base: ComponentBase, { id, replica, pipeline, keys, facts }: WorkerApiDeps) {
  const { client, reads } = pipeline;
  const peers = () => replica.registry?.peers.map(({ name }) => name) ?? [];
  const info = (): FeedInfo => ({
    peer: id,
    ca: keys.trustedPem,
    issuer: keys.ca.certPem,
    servers: peers(),
    peers: [],
  });
  let hub: Promise<FeedHub> | undefined;
  let isServing = false;
  const startHub = async () => {
    const started = new FeedHub({ ...base, store: replica, scopes: workerScopesOf(pipeline), info });
    await started.start();
    return started;
  };
  const deps = {
    ...base,
    client,
    facts,
    info,
    hub: () => (hub ??= startHub()),
    store: replica,
    tokens: createTokenStore(client),
    clientOf: (user: UserInfo) =>
      new InProcessClient({ store: pipeline.server.store, reads, random: base.random }, { user }),
    refusal: () =>
      keys.files.trusted.length > 1 || isRunning(readRotation(replica)) ? 'a key rotation is running' : undefined,
    issue: () => Promise.resolve({ client: keys.ca.certPem, serving: keys.ca.certPem }),
    isPeer: (name: string) => peers().includes(name),
    fresh: () => reads.fresh(undefined),
    hasMajority: () => majorityState(replica.registry, replica.view?.voters ?? []).held,
    forward: () => undefined,
    level: () => replica.level,
  };
  const service: Service = {
    name: 'worker-api',
    start: () => Promise.resolve(void (isServing = true)),
    async stop() {
      isServing = false;
      await (await hub)?.stop();
    },
  };
  return {
    service,
    isServing: () => isServing,
    keys: keys.files,
    authorizer: pipeline.authorizer,
    clientOf: deps.clientOf,
    handlers: workerHandlers(deps),
    /** Joins with the given token, or with a new worker token for that node name. */
    async join(name: string, publicKey: Buffer, given?: JoinToken) {
      const request = { addresses: [`${id}:6443`], caHash: 'h', ttlMs: TOKEN_MS, worker: true, node: name };
      const token = given ?? parseToken(await createToken({ ...base, store: deps.tokens }, request), 0);
      const body = {
        tokenId: token.id,
        tokenSecret: token.secret,
        publicKey: publicKey.toString('base64'),
        node: { metadata: { name } },
        formats: [FORMATS.oldest, FORMATS.newest],
      };
      return joinWorker(deps, Buffer.from(JSON.stringify(body)));
    },
  };
}

export type WorkerApi = ReturnType<typeof createWorkerApi>;
