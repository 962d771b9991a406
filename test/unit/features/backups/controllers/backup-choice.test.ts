import assert from 'node:assert/strict';
import { backupId, backupsIn, manifestTags, type Manifest } from '../../../../../src/api/backups/catalog.js';
import type { OpenTarget } from '../../../../../src/features/backups/controllers/actions.js';
import { chooseBackup } from '../../../../../src/features/backups/controllers/backup-choice.js';

const about = { namespace: 'shop', claim: 'db' };
const KINDS: Record<string, Partial<Manifest>> = {
  g: {},
  w: { problems: [{ ...about, message: 'its files changed', isWarning: true }] },
  i: { problems: [{ ...about, message: 'its node is down' }] },
  a: { namespaces: [] },
};

/** One letter for each backup, the newest first: good, with a warning, incomplete, or absent. */
async function choose(letters: string, backup?: number) {
  const manifests = Array.from(letters, (letter, at): Manifest => {
    const name = { id: backupId((1000 - at) * 1000, String(at)), cluster: 'c', schedule: 's' };
    return { format: 1, ...name, namespaces: ['shop'], volumes: [], problems: [], ...KINDS[letter] };
  });
  const target: Partial<OpenTarget> = {
    list: () => Promise.resolve(backupsIn(manifests.map((one) => ({ id: one.id, tags: manifestTags(one) })))),
    manifestOf: ({ id }) => Promise.resolve(manifests.find((one) => one.id === id) ?? assert.fail(id)),
  };
  const named = manifests[backup ?? -1]?.id;
  const spec = { target: { url: '', secretName: '' }, namespace: 'shop', ...(named && { backup: named }) };
  const { id, passedOver } = await chooseBackup(target as OpenTarget, 'c', spec);
  return [Number(id.split('-')[2]), ...passedOver.map((text) => text.replace(/\d{8}-\d{6}-/, ''))];
}

describe('the choice of a backup', () => {
  it('says why each newer one was passed over', async () => {
    assert.deepEqual(await choose('wiagg'), [
      3,
      'the newer backup 0 was passed over: claim shop/db: its files changed',
      'the newer backup 1 was passed over: claim shop/db: its node is down',
      'the newer backup 2 was passed over: it does not have the namespace shop',
    ]);
  });

  it('takes one with warnings only if there is no other, or it is named', async () => {
    assert.deepEqual((await choose('iww'))[0], 1);
    assert.deepEqual(await choose('wg', 0), [0]);
    await assert.rejects(choose('ia'), /no recent backup has all of the namespace shop/);
  });

  it('finds a good one behind very many with problems, and explains only the first', async () => {
    for (const letter of 'wi') {
      const result = await choose(`${letter.repeat(200)}g`);
      assert.deepEqual([result[0], result.length, result.at(-1)], [200, 7, '195 more newer backups were passed over']);
    }
  });
});
