import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileAddressBook } from '../../../src/p2p/address-book.js';
import { silentLogger } from '../../../src/base/log.js';

const ENTRIES = [{ id: 'a', addresses: ['10.0.0.1:7443', '10.0.1.1:7443'] }, { addresses: ['10.0.0.2:7443'] }];

describe('the file of known peers', () => {
  let path: string;
  let warnings: string[];
  const book = () => fileAddressBook(path, { ...silentLogger, warn: (text) => warnings.push(text) });

  beforeEach(async () => {
    path = join(await mkdtemp(join(tmpdir(), 'skein-book-')), 'peers.json');
    warnings = [];
  });
  afterEach(() => rm(join(path, '..'), { recursive: true }));

  it('is empty at first, and gives back what was saved, also after an editor', async () => {
    assert.deepEqual(await book().load(), []);
    await book().save(ENTRIES);
    assert.deepEqual(await book().load(), ENTRIES);
    await writeFile(path, `\uFEFF${JSON.stringify(ENTRIES, undefined, 2).replaceAll('\n', '\r\n')}`);
    assert.deepEqual(await book().load(), ENTRIES);
    assert.deepEqual(warnings, []);
  });

  it('keeps no agent from starting when it holds something else', async () => {
    const texts = [
      '',
      '[{"id"',
      'null',
      '{}',
      '[null]',
      '[{"id":"a"}]',
      '[{"addresses":[1]}]',
      '[{"id":1,"addresses":[]}]',
    ];
    for (const text of texts) {
      await writeFile(path, text);
      assert.deepEqual(await book().load(), [], text);
    }
    assert.equal(warnings.length, texts.length);
  });
});
