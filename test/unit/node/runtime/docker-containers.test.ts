import assert from 'node:assert/strict';
import { EngineContainers } from '../../../../src/node/runtime/docker/containers.js';
import type { DockerEngine } from '../../../../src/node/runtime/docker/engine.js';
import { InspectionCache } from '../../../../src/node/runtime/docker/inspection-cache.js';
import { Inventory } from '../../../../src/node/runtime/docker/inventory.js';

describe('containers of the docker engine', () => {
  it('are removed once, whoever wants it meanwhile, and again when that failed', async () => {
    let asked = 0;
    const call = async () => {
      asked++;
      await Promise.resolve();
      if (asked === 1) throw new Error('the engine restarts');
    };
    const engine = { call } as unknown as DockerEngine;
    const containers = new EngineContainers(engine, new InspectionCache(engine), new Inventory(), 'node');
    await assert.rejects(containers.remove('c'), /restarts/);
    assert.equal(containers.isGoing('c'), false);
    const both = [containers.remove('c'), containers.remove('c')];
    assert.equal(containers.isGoing('c'), true);
    await Promise.all(both);
    assert.deepEqual([asked, containers.isGoing('c')], [2, false]);
  });
});
