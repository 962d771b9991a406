import assert from 'node:assert/strict';
import { forbidden, serviceUnavailable } from '../../../src/api/errors.js';
import { formatMaintenance, MAINTENANCE, maintenanceOf } from '../../../src/api/skein/maintenance.js';
import { NODES } from '../../../src/api/resource.js';
import type { Node } from '../../../src/api/types/core-v1.js';
import { systemClock as clock } from '../../../src/base/clock.js';
import { seededRandom } from '../../../src/base/random.js';
import { whileMarked, whileUpgrading } from '../../../src/cli/maintenance-mark.js';
import { MemoryClient } from '../../simulator/memory-client.js';

function world(annotations = {}) {
  const client = new MemoryClient({ clock, random: seededRandom(1) });
  client.seed(NODES, { metadata: { name: 'a', annotations } });
  const warnings: string[] = [];
  const context = { clock, stderr: { write: (text: string) => warnings.push(text) } } as never;
  const reason = () => maintenanceOf(client.all(NODES)[0] as Node)?.reason;
  const upgrade = (work = () => Promise.resolve(reason())) =>
    whileMarked(client, { node: 'a', reason: 'upgrade', limitMs: 60_000 }, context, work);
  const guarded = (reboots: () => Promise<object>) => {
    const cluster = Object.assign(client, { connection: { json: reboots as never } });
    return whileUpgrading(cluster, { node: 'a', limitMs: 60_000 }, context, () => Promise.resolve('upgraded'));
  };
  return { client, warnings, reason, upgrade, guarded };
}

describe('the maintenance mark of `skein upgrade`', () => {
  it('is set during the work, and removed after its success or failure', async () => {
    const { client, reason, upgrade } = world();
    assert.deepEqual([await upgrade(), reason()], ['upgrade', undefined]);
    const failing = upgrade(() => {
      client.failNext({ error: serviceUnavailable('restarting') });
      return Promise.reject(new Error('rolled back'));
    });
    await assert.rejects(failing, /rolled back/);
    assert.equal(reason(), undefined);
  });

  it("does not replace or remove another's mark", async () => {
    const { reason, upgrade } = world({
      [MAINTENANCE]: formatMaintenance({ reason: 'reboot', until: clock.nowMs() + 60_000 }),
    });
    assert.deepEqual([await upgrade(), reason()], ['reboot', 'reboot']);
  });

  it('is set before the check for a round of reboots, which refuses the upgrade', async () => {
    const { reason, guarded } = world();
    const seen: unknown[] = [];
    const active = () => {
      seen.push(reason());
      return Promise.resolve({ round: { current: { node: 'b', phase: 'waiting' } } });
    };
    await assert.rejects(guarded(active), /a was not upgraded, because a round of reboots is in progress/);
    assert.deepEqual([seen, reason()], [['upgrade'], undefined]);
    assert.equal(await guarded(() => Promise.resolve({ round: { outcome: 'done' } })), 'upgraded');
  });

  it('refuses the upgrade while any node is away for a reboot or a shutdown', async () => {
    const beside = (reason: 'reboot' | 'shutdown' | 'upgrade', leftMs: number) => {
      const { client, guarded } = world();
      const annotations = { [MAINTENANCE]: formatMaintenance({ reason, until: clock.nowMs() + leftMs }) };
      client.seed(NODES, { metadata: { name: 'b', annotations } });
      return guarded(() => Promise.resolve({}));
    };
    await assert.rejects(beside('reboot', 60_000), /node b is away for a reboot until/);
    await assert.rejects(beside('shutdown', 60_000), /node b is away for a shutdown until/);
    assert.deepEqual([await beside('upgrade', 60_000), await beside('reboot', -1)], ['upgraded', 'upgraded']);
  });

  it('upgrades beside a worker that has marked itself', async () => {
    const { client, guarded } = world();
    const annotations = { [MAINTENANCE]: formatMaintenance({ reason: 'shutdown', until: clock.nowMs() + 60_000 }) };
    client.seed(NODES, { metadata: { name: 'b', annotations, labels: { 'skein.dev/kubelet': 'worker' } } });
    assert.equal(await guarded(() => Promise.resolve({})), 'upgraded');
  });

  it('does not stop the work if it cannot be written', async () => {
    const { client, warnings, upgrade } = world();
    client.failNext({ verb: 'patch', error: forbidden(NODES, 'a', 'no') });
    assert.equal(await upgrade(), undefined);
    assert.match(warnings.join(), /mark of node a was not set/);
  });
});
