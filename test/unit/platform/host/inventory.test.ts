import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { systemClock } from '../../../../src/base/clock.js';
import { inventoryText } from '../../../../src/cli/printers/inventory.js';
import { cachedInventory, collectInventory } from '../../../../src/platform/host/inventory.js';

describe('the hardware inventory', () => {
  it('agrees with the kernel', async function () {
    this.timeout(30_000);
    const inventory = (await collectInventory())!;
    assert.equal(inventory.cpu.threads, cpus().length);
    for (const { name, size } of inventory.disks) {
      assert.equal(size, Number(readFileSync(`/sys/block/${name}/size`, 'utf8')) * 512);
    }
    for (const { name, mtu } of inventory.interfaces) {
      assert.equal(mtu, Number(readFileSync(`/sys/class/net/${name}/mtu`, 'utf8')));
    }
    assert.match(inventoryText(inventory), new RegExp(`^CPU .* ${cpus().length} threads$`, 'm'));
  });

  it('starts one process in five minutes, however many ask', async () => {
    let [nowMs, started] = [0, 0];
    const inventory = cachedInventory({ ...systemClock, monotonicMs: () => nowMs }, () => {
      started++;
      return Promise.resolve(undefined);
    });
    await Promise.all([inventory(), inventory()]);
    nowMs = 299_000;
    await inventory();
    assert.equal(started, 1);
    nowMs = 300_000;
    await inventory();
    assert.equal(started, 2);
  });
});
