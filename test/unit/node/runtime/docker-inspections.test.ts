import assert from 'node:assert/strict';
import type { DockerEngine } from '../../../../src/node/runtime/docker/engine.js';
import { InspectionCache } from '../../../../src/node/runtime/docker/inspection-cache.js';

describe('inspections of containers', () => {
  /** An engine whose container is in the given state; answers when it is let. */
  function make() {
    const engine = { status: 'created', asked: 0, answer: () => undefined as void, slow: false };
    const call = async () => {
      engine.asked++;
      const seen = { Id: 'c', State: { Status: engine.status } };
      if (engine.slow) await new Promise<void>((resolve) => (engine.answer = resolve));
      return seen;
    };
    const inspections = new InspectionCache({ call } as unknown as DockerEngine);
    const look = async () => (await inspections.named(['c'])).map(({ State }) => State.Status);
    return { engine, inspections, look };
  }

  it('are made when something else is told of the container than is known', async () => {
    const { engine, inspections, look } = make();
    assert.deepEqual([await look(), await look(), engine.asked], [['created'], ['created'], 1]);
    engine.status = 'running';
    inspections.tell('c', 'running');
    assert.deepEqual([await look(), await look(), engine.asked], [['running'], ['running'], 2]);
    inspections.tell('c', 'running');
    assert.deepEqual([await look(), engine.asked], [['running'], 2]);
    engine.status = 'exited';
    inspections.tell('c', 'exited');
    assert.deepEqual([await look(), engine.asked], [['exited'], 3]);
  });

  it('show an OOM kill that only the kernel has noticed, unless the exit has another explanation', async () => {
    async function isOomKilled({ ExitCode = 137, Memory = 1, isLogged = true, isStopped = false }) {
      let State: object = { Status: 'running', ExitCode: 0, OOMKilled: false };
      const call = async () => ({ Id: 'c', State, HostConfig: { Memory } });
      const inspections = new InspectionCache({ call } as unknown as DockerEngine, async () => isLogged);
      await inspections.refresh('c');
      if (isStopped) inspections.expectKill('c');
      State = { Status: 'exited', ExitCode, OOMKilled: false };
      return (await inspections.refresh('c')).State.OOMKilled;
    }
    const cases = [{}, { isLogged: false }, { ExitCode: 1 }, { Memory: 0 }, { isStopped: true }];
    assert.deepEqual(await Promise.all(cases.map(isOomKilled)), [true, false, false, false, false]);
  });

  it('are shared by those who ask together, and made anew when they are out of date before they come', async () => {
    const { engine, inspections, look } = make();
    engine.slow = true;
    const looks = [look(), look()];
    engine.answer();
    assert.deepEqual([await Promise.all(looks), engine.asked], [[['created'], ['created']], 1]);
    inspections.forget('c');
    const next = look();
    engine.status = 'running';
    inspections.tell('c', 'running');
    engine.slow = false;
    engine.answer();
    assert.deepEqual([await next, await look(), engine.asked], [['created'], ['running'], 3]);
  });
});
