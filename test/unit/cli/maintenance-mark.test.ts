import assert from 'node:assert/strict';
import { forbidden, serviceUnavailable } from '../../../src/api/errors.js';
import { formatMaintenance, MAINTENANCE, maintenanceOf } from '../../../src/api/maintenance.js';
import { NODES } from '../../../src/api/resource.js';
import type { Node } from '../../../src/api/types/core-v1.js';
import { systemClock as clock } from '../../../src/base/clock.js';
import { seededRandom } from '../../../src/base/random.js';
import { whileMarked } from '../../../src/cli/maintenance-mark.js';
import { MemoryClient } from '../../../src/testing/memory-client.js';

function world(annotations = {}) {
  const client = new MemoryClient({ clock, random: seededRandom(1) });
  client.seed(NODES, { metadata: { name: 'a', annotations } });
  const warnings: string[] = [];
  const context = { clock, stderr: { write: (text: string) => warnings.push(text) } } as never;
  const reason = () => maintenanceOf(client.all<Node>(NODES)[0] as Node)?.reason;
  const upgrade = (work = () => Promise.resolve(reason())) =>
    whileMarked(client, { node: 'a', reason: 'upgrade', limitMs: 60_000 }, context, work);
  return { client, warnings, reason, upgrade };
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

  it('does not stop the work if it cannot be written', async () => {
    const { client, warnings, upgrade } = world();
    client.failNext({ verb: 'patch', error: forbidden(NODES, 'a', 'no') });
    assert.equal(await upgrade(), undefined);
    assert.match(warnings.join(), /mark of node a was not set/);
  });
});
