import assert from 'node:assert/strict';
import { NODES } from '../../../../src/api/resource.js';
import { workerUser } from '../../../../src/api/workers/nodes.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { InProcessClient } from '../../../../src/control/apiserver/client.js';
import { createApiPipeline, createWritePipeline } from '../../../../src/control/apiserver/pipeline.js';
import type { UserInfo } from '../../../../src/security/authn/user.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryStore } from '../../../simulator/memory-store.js';
import { workerScopesOf } from '../../../../src/features/workers/guards.js';
import { registry } from '../../control/apiserver/setup.js';

describe('an API that was wired without the guards of workers', () => {
  const worker = workerUser({ name: 'w1', id: 'a'.repeat(32) });
  /** The same user as an ordinary node, which shows what a worker would get if it were taken for one. */
  const node: UserInfo = { name: worker.name, groups: ['system:nodes'] };

  function unguarded() {
    const base = { clock: new ManualClock(), random: seededRandom(1), log: silentLogger, metrics: noMetrics, registry };
    const writes = createWritePipeline(base);
    const store = new MemoryStore({ clock: base.clock, executor: writes.executor });
    const pipeline = createApiPipeline({ ...base, store, writes, clusterSecret: base.random.bytes(32) });
    const clientOf = (user: UserInfo) => new InProcessClient({ ...base, store, reads: pipeline.reads }, { user });
    return { pipeline, clientOf };
  }

  it('denies a worker what it allows an ordinary node', () => {
    const { authorizer } = unguarded().pipeline;
    const request = {
      verb: 'list',
      group: '',
      version: 'v1',
      resource: 'services',
      subresource: '',
      namespace: '',
      name: '',
    };
    assert.equal(authorizer.authorize({ ...request, user: node }).decision, 'allow');
    assert.equal(authorizer.authorize({ ...request, user: worker }).decision, 'deny');
  });

  it('admits no write of a worker', async () => {
    const { clientOf } = unguarded();
    await assert.rejects(clientOf(worker).create(NODES, { metadata: { name: 'w1' } }), /does not serve workers/);
    await clientOf(node).create(NODES, { metadata: { name: 'w1' } });
  });

  it('cannot feed workers', () => {
    assert.throws(() => workerScopesOf(unguarded().pipeline), /without the guards of workers/);
  });
});
