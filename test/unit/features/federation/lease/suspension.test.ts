import assert from 'node:assert/strict';
import { FENCED, FENCING_NAMESPACE, SITE_FENCE_MS } from '../../../../../src/api/federation/fencing.js';
import { LEASES } from '../../../../../src/api/resource.js';
import { silentLogger } from '../../../../../src/base/log.js';
import { noMetrics } from '../../../../../src/base/metrics.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { LeaseKeeper } from '../../../../../src/features/federation/lease/lease-keeper.js';
import { NodePermits } from '../../../../../src/features/federation/lease/node-permits.js';
import { PermitIssuer } from '../../../../../src/features/federation/lease/permit-issuer.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';

describe('a machine that was suspended, so that only its wall clock went on', () => {
  it('grants no permit until the lease is renewed', async () => {
    const clock = new ManualClock();
    const keeper = new LeaseKeeper(clock, () => Promise.resolve({ accepted: true }));
    const renew = () => keeper.apply('third', { type: 'renew', epoch: 1, armed: true });
    await renew();
    await clock.step(60_000);
    assert.equal(keeper.leftMs(1), 0);
    await renew();
    assert.equal(keeper.leftMs(1), SITE_FENCE_MS);
  });

  it('starts no container until it has a new permit', async () => {
    const base = { clock: new ManualClock(), random: seededRandom(1), log: silentLogger, metrics: noMetrics };
    const { clock } = base;
    const client = new MemoryClient(base);
    const metadata = { namespace: FENCING_NAMESPACE, name: 'protection-shop', labels: { [FENCED]: 'shop' } };
    await client.create(LEASES, { metadata });
    const issuer = new PermitIssuer({ ...base, client }, () => SITE_FENCE_MS);
    const permits = new NodePermits({ ...base, client, isWanted: () => true, onChange: () => undefined }, 'node');
    const mayStart = () => permits.untilMs('shop')! > clock.monotonicMs();
    await Promise.all([issuer.start(), permits.start()]);
    await clock.advance(1_000);
    assert.equal(mayStart(), true);
    await clock.step(60_000);
    assert.equal(mayStart(), false);
    await clock.advance(2_000);
    assert.equal(mayStart(), true);
    await Promise.all([issuer.stop(), permits.stop()]);
  });
});
