/** Each duration in the README's "What happens when" has a check that can fail. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { agentConfigSchema } from '../../../src/agent/config.js';
import { assertInTime, EXACT, WIDE } from '../../e2e/harness/timing.js';
import { FIGURES, type Figure } from '../../support/figures.js';

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const DURATION =
  /(?:about )?\b(?:an?|one|two|three|five|ten|\d[\d.,]*)\s(?:ms|s|seconds?|min|minutes?|hours?|days?)\b/g;
const figures = Object.entries<Figure>(FIGURES);

describe("the figures in the README's table of events", () => {
  it('are those that the release check measures, and the default time in the trash', () => {
    const table = read('README.md').split('\n## What happens when\n')[1]?.split('\n## ')[0] ?? '';
    const stated = table.split('\n').flatMap((row) => {
      const [, event = '', result = ''] = row.split('|');
      return (result.match(DURATION) ?? []).map((words) => `${event.trim()}: ${words}`);
    });
    const measured = figures.flatMap(([, { readme }]) => (readme ? [`${readme.event}: ${readme.words}`] : []));
    const trash = `you delete a claim by mistake: ${agentConfigSchema.shape.volumeTrashDays.parse(undefined)} days`;
    assert.deepEqual(stated.toSorted(), [...measured, trash].toSorted());
  });

  it('have limits that are no looser than their words', () => {
    for (const [name, { readme, limitMs }] of figures) {
      if (!readme) continue;
      const statedMs = 1_000 * Number(/\d+/.exec(readme.words)?.[0] ?? 1);
      const allowedMs = readme.words.startsWith('about')
        ? 1.5 * statedMs
        : statedMs + (['eviction', 'worker'].includes(name) ? 1_000 : 0);
      assert.ok(limitMs <= allowedMs, name);
    }
  });

  it('are each checked by a file that the step `timing` runs', () => {
    const step = read('scripts/release-check').split('step_timing() {')[1]?.split('\n}')[0] ?? '';
    for (const [name, { checkedIn }] of figures) {
      assert.match(read(checkedIn), new RegExp(`\\b${name}:|FIGURES\\.${name}\\b`), name);
      assert.ok(
        step.includes(checkedIn.replace('test/chaos/federation/rounds.ts', 'scripts/chaos --federation')),
        checkedIn,
      );
    }
  });
});

describe('a check of times', () => {
  type Times = Record<'writesAfterKill' | 'merge', number>;

  /** Resolves with the number of tries that were made. */
  async function check(tolerance: typeof WIDE, ...tries: readonly (readonly [number, number])[]): Promise<number> {
    let resets = 0;
    const measure = async (attempt: number): Promise<Times> => {
      const [writesAfterKill, merge] = tries[attempt - 1] ?? assert.fail('one try too many');
      return { writesAfterKill, merge };
    };
    await assertInTime(measure, { tolerance, reset: async () => resets++, report: () => undefined });
    return resets + 1;
  }

  it('fails on the figure itself in the release check', async () => {
    assert.equal(await check(EXACT, [500, 5_000]), 1);
    await assert.rejects(check(EXACT, [501, 1], [1, 1]), /501 ms \(at most 500\)/);
    await assert.rejects(check(EXACT, [NaN, 1]), /too slow/);
  });

  it('tries again in CI only after a miss, and takes the best time of each figure', async () => {
    assert.equal(await check(WIDE, [1_500, 15_000]), 1);
    assert.equal(await check(WIDE, [1_501, 1], [1, 15_001]), 2);
    await assert.rejects(check(WIDE, [1_700, 1], [1_600, 1], [1_800, 1]), /1600 ms \(at most 1500\)/);
  });

  it('does not try again after an error', async () => {
    await assert.rejects(check(WIDE), /one try too many/);
  });
});
