/**
 * Two users operate one Compose project while peers die and the network splits. It ends at a version, and with data of
 * one instant, that a confirmed plan has named, and no command reports what did not happen. `SEED=N` replays one history.
 */
import assert from 'node:assert/strict';
import { historyCount } from '../support/history-count.js';
import { ProjectWorld, servicesOf, type Command, type Result } from './project-world.js';

const { SEED, FIRST = '1' } = process.env;
const [first, count] = SEED ? [Number(SEED), 1] : [Number(FIRST), historyCount(25)];
const imagesOf = (number: number) => servicesOf(number).map((name) => `${name}:${number}`);

async function open(seed: number, hasData: boolean): Promise<ProjectWorld> {
  const trace = (text: string) => process.stdout.write(`${world.clock.monotonicMs().toFixed(0).padStart(7)} ${text}\n`);
  const world: ProjectWorld = new ProjectWorld(seed, hasData, SEED ? trace : undefined);
  await world.found();
  return world;
}

/** Mends everything, and resolves with the project once nothing has run on it for a while. */
async function mended(world: ProjectWorld, commands: Promise<unknown> = Promise.resolve()) {
  const { sim } = world.cluster;
  world.note('mend');
  sim.network.heal();
  await sim.until(Promise.all(sim.peers.filter(({ isUp }) => !isUp).map((peer) => peer.start())));
  await sim.until(commands, 1_200_000, 'the commands');
  for (let round = 0, quiet = 0; quiet < 3; round++) {
    assert.ok(round < 80, 'the project stays busy');
    await sim.clock.run(10_000);
    quiet = (await sim.until(world.state())).status?.phase === 'Busy' ? 0 : quiet + 1;
  }
  return sim.until(world.state());
}

async function use(world: ProjectWorld, next: () => number, hasData: boolean): Promise<void> {
  const { random, clock } = world;
  const others: Command[] = ['rollback', 'stop', 'stop web', 'start', 'restart', 'cancel', 'cancel', 'down'];
  if (hasData) others.push('rollback --data', 'rollback --data', 'rewind', 'rewind', 'rewind --undo', 'cancel');
  for (let left = 6; left > 0; left--) {
    await clock.sleep(random.int(12_000));
    const undo = (['if-safe', 'always', 'never'] as const)[random.int(3)]!;
    const version = () => ({ number: next(), fails: random.int(4) === 0, undo });
    await world.type(random.int(3), random.int(5) < 2 ? version() : others[random.int(others.length)]!);
  }
}

/** Resolves with the commands that it has typed on both sides of a partition. */
async function disturb(world: ProjectWorld, next: () => number): Promise<Promise<unknown>[]> {
  const typed: Promise<unknown>[] = [];
  const { random, clock } = world;
  const { sim } = world.cluster;
  for (let left = 1 + random.int(3); left > 0; left--) {
    await clock.sleep(random.int(20_000));
    const peer = (random.int(2) === 0 && sim.leader) || sim.peers[random.int(3)]!;
    const isKilled = random.int(2) === 0;
    world.note(`${isKilled ? 'kill' : 'cut off'} ${peer.id}`);
    if (isKilled) peer.crash();
    else sim.network.partition([[peer.id], sim.peers.filter((one) => one !== peer).map(({ id }) => id)]);
    await clock.sleep(random.int(isKilled ? 15_000 : 50_000));
    if (!isKilled && random.int(3) > 0) {
      const at = sim.peers.indexOf(peer);
      await clock.sleep(60_000);
      for (const side of [at, (at + 1) % 3]) typed.push(world.type(side, { number: next() }));
      await clock.sleep(random.int(30_000));
    }
    world.note('it is back');
    sim.network.heal();
    if (!peer.isUp) await peer.start();
  }
  return typed;
}

function checkReport(world: ProjectWorld, { command, isOk, text, work }: Result): void {
  const told = `${JSON.stringify(command)} has said:\n${text}`;
  if (typeof command === 'object' && isOk) {
    assert.ok(!command.fails, told);
    for (const image of imagesOf(command.number)) assert.ok(world.ran.has(image), `${image} has not run, but ${told}`);
  }
  if (work?.type !== 'rewind') return;
  const { size } = world.rewound.get(work.atMs) ?? new Set();
  if (isOk || text.includes(': rewound to')) assert.equal(size, 2, told);
  else if (/othing was changed|All volumes have their data from before/.test(text)) assert.equal(size, 0, told);
}

/** Resolves with all that the commands have said. */
async function runHistory(seed: number): Promise<string> {
  const hasData = seed % 3 > 0;
  const world = await open(seed, hasData);
  const { sim } = world.cluster;
  let number = 0;
  world.rewindMs = () => world.random.int(world.random.int(4) === 0 ? 20_000 : 500);
  // Claims that both sides create are a conflict of their own.
  for (const _ of hasData ? [1, 2] : []) assert.ok((await sim.until(world.type(0, { number: ++number }))).isOk);
  const commands = Promise.all([1, 2].map(() => use(world, () => ++number, hasData)));
  const typed = await sim.until(
    disturb(world, () => ++number),
    600_000,
  );
  const { images, status, versions } = await mended(world, Promise.all([commands, ...typed]));
  for (const result of world.results) checkReport(world, result);
  assert.ok(world.isOfOneInstant, 'the volumes are of different instants');
  for (const { size } of world.rewound.values()) assert.notEqual(size, 1, 'one volume alone is rewound');
  const deployed = versions.find(({ isDeployed }) => isDeployed);
  const running = images.map((one) => one.replace(' stopped', ''));
  const told = JSON.stringify({ images, status, deployed });
  if (status?.phase === 'Removed') assert.deepEqual(running, [], told);
  // What a failure or a cancellation has left is in the output of its command.
  else if (deployed?.outcome === 'Deployed' && status?.phase === 'Ready' && running.length > 0) {
    const named = deployed.services.map((one) => one.images[0]!.split('@')[0]!).toSorted();
    assert.deepEqual(running, named, told);
    assert.deepEqual(running, imagesOf(Number(named[0]!.split(':')[1])), told);
  }
  const last = await sim.until(world.type(0, { number: ++number }), 300_000);
  assert.deepEqual([last.isOk, (await sim.until(world.state())).images], [true, imagesOf(number)], last.text);
  assert.deepEqual(world.problems, []);
  for (const peer of sim.peers) peer.crash();
  return world.results.map(({ text }) => text).join('');
}

describe('a Compose project under faults', function () {
  this.timeout(120_000 + count * 30_000);

  it(`ends at a version and with data that were confirmed (${count} histories)`, async () => {
    const problems: string[] = [];
    let said = '';
    for (let seed = first; seed < first + count; seed++)
      said += await runHistory(seed).catch((error: Error) => problems.push(`SEED=${seed} ${error.message}`));
    assert.deepEqual(problems, []);
    // Without these the histories would prove little.
    const outcomes = ['rewound to', 'after an interruption', 'was cancelled', 'was rolled back', 'has come first'];
    if (count >= 20) for (const outcome of outcomes) assert.ok(said.includes(outcome), `no history had ${outcome}`);
  });
});

describe('a Compose project that both sides of a partition have changed', function () {
  this.timeout(120_000);
  const [v1, v2, v3] = [{ number: 1 }, { number: 2 }, { number: 3 }];

  /** The minority acts last, so its writes have the later stamps. */
  async function merged(before: Command[], majority: Command[], minority: Command[], apartMs = 0) {
    const world = await open(1, false);
    const { sim } = world.cluster;
    const type = async (peer: number, commands: Command[]) => {
      for (const command of commands) {
        const { isOk, text } = await sim.until(world.type(peer, command), 300_000);
        assert.equal(isOk, !(typeof command === 'object' && command.fails), text);
      }
    };
    await type(0, before);
    const ids = sim.peers.map(({ id }) => id);
    sim.network.partition([ids.slice(0, 2), ids.slice(2)]);
    await sim.clock.run(90_000);
    await type(0, majority);
    await type(2, minority);
    await sim.clock.run(apartMs);
    const { images, status, versions } = await mended(world);
    for (const peer of sim.peers) peer.crash();
    assert.deepEqual(world.problems, []);
    const recorded = versions.map(({ services, outcome }) => `${services[0]?.images[0]?.split('@')[0]} ${outcome}`);
    return { end: [status?.phase, ...images], recorded };
  }

  it('has the version of the majority, and the other in its history', async () => {
    const { end, recorded } = await merged([v1], [v2], [v3]);
    assert.deepEqual(end, ['Ready', ...imagesOf(2)]);
    assert.ok(recorded.includes('db:3 Deployed'), recorded.join());
  });

  it('has one version if it was new on both sides', async () => {
    assert.deepEqual((await merged([], [v2], [v3])).end, ['Ready', ...imagesOf(2)]);
  });

  it('leaves a stopped service stopped, at that version', async () => {
    assert.deepEqual((await merged([v1], [v2], [v3, 'stop web'])).end, ['Ready', 'db:2', 'even:2', 'web:2 stopped']);
  });

  it('comes back whole if the minority has removed it', async () => {
    assert.deepEqual((await merged([v1], [v2], ['down'])).end, ['Ready', ...imagesOf(2)]);
  });

  it('is removed if the majority has removed it, however long ago', async () => {
    for (const apartMs of [0, 400_000]) {
      const { end, recorded } = await merged([v1], ['down'], [v2], apartMs);
      assert.deepEqual([end, recorded], [['Removed'], ['db:2 Deployed']]);
    }
  });

  it('lacks only the service that the majority has removed', async () => {
    assert.deepEqual((await merged([v1], [v2, 'down web'], [v3])).end, ['Ready', 'db:2', 'even:2']);
  });

  it('is as a failure of the majority has left it, and says so', async () => {
    const { end, recorded } = await merged([v1], [{ number: 2, fails: true, undo: 'never' }], [v3]);
    assert.deepEqual([end, recorded[0]], [['Failed', 'db:2', 'even:2', 'odd:1', 'web:2'], 'db:2 Failed']);
  });

  it('has the version that an update of the majority has returned to', async () => {
    const { end } = await merged([v1], [{ number: 2, fails: true, undo: 'always' }], [v3]);
    assert.deepEqual(end, ['Ready', ...imagesOf(1)]);
  });

  it('finishes a rewind whose Project the minority has written to since', async () => {
    const world = await open(1, true);
    const { sim } = world.cluster;
    for (const version of [v1, v2]) await sim.until(world.type(0, version));
    const ids = sim.peers.map(({ id }) => id);
    const [near, far] = [ids.findIndex((id) => id === world.home), ids.findIndex((id) => id !== world.home)];
    sim.network.partition([ids.toSpliced(far, 1), [ids[far]!]]);
    await sim.clock.run(90_000);
    world.rewindMs = () => 150_000;
    const rewinding = world.type(near, 'rollback --data');
    await sim.clock.run(20_000);
    await sim.until(world.type(far, 'stop web'));
    // No controller remembers the operation.
    for (const peer of sim.peers) peer.crash();
    const { images, status } = await mended(world, rewinding);
    for (const peer of sim.peers) peer.crash();
    checkReport(world, await rewinding);
    assert.deepEqual([status.phase, images, world.problems], ['Ready', imagesOf(1), []], (await rewinding).text);
  });
});
