import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { probeTcp } from '../../../src/p2p/libp2p/tcp-probe.js';
import { MachineWatch, PRESUMED_MS, type Silenced } from '../../../src/p2p/machine-watch.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('the watch over silent machines', () => {
  let clock: ManualClock;
  let silenced: Silenced[];
  let answering: Set<string>;
  let heardOf: Set<string>;
  let told: (readonly string[])[];
  let knocks: number;
  let watch: MachineWatch;

  beforeEach(async () => {
    clock = new ManualClock();
    [silenced, answering, heardOf, told, knocks] = [[], new Set(), new Set(), [], 0];
    watch = new MachineWatch({
      clock,
      log: silentLogger,
      silenced: () => silenced,
      heardOf: () => heardOf,
      tell: (names) => told.push(names),
      async tcpProbe(address, timeoutMs) {
        knocks++;
        if (answering.has(address)) return true;
        await clock.sleep(timeoutMs);
        return answering.has(address);
      },
    });
    await watch.start();
  });
  afterEach(() => watch.stop());

  const fallSilent = (...names: string[]) => {
    silenced = names.map((name) => ({ name, addresses: [`${name}:1`, `${name}:2`] }));
    watch.look();
  };

  it('says nothing of those who are heard', () => assert.equal(watch.traceOf('a'), undefined));

  it('takes a machine that answers at any port for one that lives, and one that does not for gone', async () => {
    answering.add('a:2');
    fallSilent('a', 'b');
    assert.equal(watch.traceOf('b')?.answers, true, 'until it is known');
    await clock.advance(500);
    assert.deepEqual(watch.traceOf('a'), { answers: true, forMs: 500 });
    assert.deepEqual(watch.traceOf('b'), { answers: false, forMs: 100 });
    assert.deepEqual(told, [['a']]);
  });

  it('finds a thousand silent machines gone at once, and then probes a hundred in a second', async function () {
    this.timeout(60_000);
    fallSilent(...Array.from({ length: 1_000 }, (_, at) => `w${at}`));
    await clock.advance(600);
    assert.deepEqual([watch.traceOf('w0')?.answers, watch.traceOf('w999')?.answers], [false, false]);
    answering.add('w0:1');
    await clock.advance(1_400);
    assert.equal(watch.traceOf('w0')?.answers, true, 'one lost probe is repeated soon');
    knocks = 0;
    await clock.advance(10_000);
    assert.equal(knocks, 2 * 1_000);
  });

  it('waits longer for an answer over a long link', async () => {
    silenced = [{ name: 'a', addresses: ['a:1'], slackMs: 1_000 }];
    watch.look();
    await clock.advance(1_300);
    assert.equal(watch.traceOf('a')?.answers, true);
    await clock.advance(200);
    assert.equal(watch.traceOf('a')?.answers, false);
  });

  it('presumes a machine up for the time of a restart, unless its probes show that it went away', async () => {
    answering.add('b:1');
    silenced = ['a', 'b'].map((name) => ({ name, addresses: name === 'b' ? ['b:1'] : [], presumedUp: true }));
    watch.look();
    await clock.advance(500);
    answering.clear();
    await clock.advance(PRESUMED_MS - 1_000);
    assert.deepEqual([watch.traceOf('a')?.answers, watch.traceOf('b')?.answers], [true, false]);
    await clock.advance(1_000);
    assert.equal(watch.traceOf('a')?.answers, false);
  });

  it('notices within two seconds that a silent machine is gone, and at once that it is back', async () => {
    answering.add('a:1');
    fallSilent('a');
    await clock.advance(60_000);
    answering.clear();
    const changes: string[] = [];
    watch.onChange((name) => changes.push(name));
    await clock.advance(2_000);
    assert.equal(watch.traceOf('a')?.answers, false);
    answering.add('a:1');
    await clock.advance(1_000);
    assert.deepEqual(watch.traceOf('a'), { answers: true, forMs: 63_000 });
    assert.deepEqual(changes, ['a', 'a']);
    silenced = [];
    watch.look();
    assert.equal(watch.traceOf('a'), undefined);
  });

  it('believes others who get an answer', async () => {
    heardOf.add('a');
    fallSilent('a');
    await clock.advance(5_000);
    assert.equal(watch.traceOf('a')?.answers, true);
    heardOf.clear();
    watch.look();
    assert.equal(watch.traceOf('a')?.answers, false);
  });

  it('tells others no more than fits into what a peer may say of itself', async () => {
    const names = Array.from({ length: 40 }, (_, i) => `${String(i).padStart(2, '0')}${'x'.repeat(251)}`);
    for (const name of names) answering.add(`${name}:1`);
    fallSilent(...names);
    await clock.advance(1_000);
    assert.deepEqual(told.at(-1), names.slice(0, 7));
  });

  it('knocks ever less often at a machine that stays away', async () => {
    fallSilent('a');
    await clock.advance(3_600_000);
    const before = knocks;
    await clock.advance(60_000);
    assert.ok(knocks - before <= 14, `${knocks - before} knocks in a minute`);
  });
});

describe('a tcpProbe at a machine', () => {
  it('tells a listener, a closed port, and silence apart; a stopped event loop does not turn an answer into silence', async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const open = probeTcp(systemClock, address, 50);
    const untilMs = performance.now() + 200;
    while (performance.now() < untilMs);
    assert.equal(await open, 'open');
    await new Promise((resolve) => server.close(resolve));
    assert.equal(await probeTcp(systemClock, address, 1_000), 'refused');
    assert.equal(await probeTcp(systemClock, 'nonsense', 1_000), 'silent');
  });
});
