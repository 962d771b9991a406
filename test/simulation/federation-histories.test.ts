/**
 * Random faults and commands around an exclusive namespace: see `federation/history.ts`. `FIRST=N` chooses the first seed,
 * `SKEIN_HISTORY_SCALE` how many; `SEED=N` replays one of each, with the logs of whole agents.
 */
import { historyCount } from '../support/history-count.js';
import { History } from './federation/history.js';
import { LightStage } from './federation/light-stage.js';
import { wholeStage } from './federation/whole-stage.js';
import { EXCLUSIVE, within, World } from './federation/world.js';

const { SEED, FIRST = '1' } = process.env;
const seeds = (usual: number) =>
  SEED ? [Number(SEED)] : Array.from({ length: historyCount(usual) }, (_, i) => Number(FIRST) + i);
/** The standby hears of `skein unprotect` after it has taken the third site's register. */
const ENDED_DURING_TAKEOVER = [18239, 18702, 20075];
const SHAPES = [
  { a: 3, b: 1 },
  { a: 1, b: 1 },
  { a: 1, b: 3 },
  { a: 2, b: 2 },
];

describe('an exclusive namespace under random faults and commands', function () {
  this.timeout(600_000);

  for (const seed of seeds(4)) {
    it(`never runs twice, and settles with all its objects, on whole agents (seed ${seed})`, () =>
      within(new World(seed, SHAPES[seed % SHAPES.length] ?? {}), async (world) => {
        await world.open(EXCLUSIVE);
        await new History(wholeStage(world), seed).run(6);
      }));
  }

  for (const seed of new Set([...seeds(100), ...(SEED ? [] : ENDED_DURING_TAKEOVER)])) {
    it(`never runs twice, and settles with all its objects, on light clusters (seed ${seed})`, async () => {
      const stage = new LightStage(seed);
      await stage.open();
      await new History(stage, seed).run(2);
    });
  }
});
