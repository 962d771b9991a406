import assert from 'node:assert/strict';
import { signal } from '@preact/signals';
import { ApiFailure, type Api } from '../../../src/ui/net/api.js';
import { Collection } from '../../../src/ui/net/collection.js';
import { pageClock } from '../../../src/ui/page-clock.js';
import { eventually } from '../../support/eventually.js';

describe('a collection of several namespaces', () => {
  /** The names at each path, or the code of its failure. */
  let answers: Record<string, string[] | number>;
  let collection: Collection<{ metadata: object }>;
  const outdated = signal<ReadonlyMap<object, Error>>(new Map());
  const names = () =>
    collection.all.value
      .map(({ metadata }) => metadata.name)
      .sort()
      .join();
  const until = (what: string, holds: () => boolean) => eventually(what, 5_000, async () => holds(), { pollMs: 1 });

  beforeEach(async () => {
    answers = { '/a': ['one'], '/b': ['two'], '/c': 403 };
    async function json(url: string) {
      const answer = answers[url.slice(0, 2)]!;
      if (typeof answer === 'number') throw new ApiFailure(answer, '', `code ${answer}`);
      return { metadata: { resourceVersion: '1' }, items: answer.map((name) => ({ metadata: { name } })) };
    }
    const clock = { ...pageClock, sleep: (_: number, ended?: AbortSignal) => pageClock.sleep(1, ended) };
    collection = new Collection({ api: { json } as unknown as Api, clock, outdated }, Object.keys(answers));
    collection.open(0);
    await until('it is complete', () => collection.complete.value);
  });
  afterEach(() => collection.end());

  it('has the objects of those that the user may read, and follows them', async () => {
    assert.deepEqual([names(), collection.failure.value], ['one,two', undefined]);
    answers['/a'] = ['three'];
    await until('it has followed', () => names() === 'three,two');
  });

  it('keeps its objects while the peer fails, and says that they are old', async () => {
    answers['/b'] = 500;
    await until('it is outdated', () => outdated.value.has(collection));
    assert.equal(names(), 'one,two');
    answers['/b'] = [];
    await until('it is current', () => outdated.value.size === 0 && names() === 'one');
  });

  it('forgets its objects when the user may no longer read any', async () => {
    answers = { '/a': 403, '/b': 403, '/c': 403 };
    await until('it is refused', () => collection.failure.value?.code === 403);
    assert.deepEqual([names(), collection.complete.value, outdated.value.size], ['', false, 0]);
  });
});
