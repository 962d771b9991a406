/** An exclusive namespace on two real clusters and a witness. `scripts/chaos --federation` adds PostgreSQL and power cuts. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Drill } from '../chaos/federation/drill.js';
import { BACKENDS, rowsIn } from '../chaos/federation/shop.js';
import { useFederation } from './harness/federation.js';
import { note } from './harness/report.js';
import { eventually } from '../support/eventually.js';

describe('a site that a linked cluster protects', function () {
  this.timeout(600_000);
  const federation = useFederation({ home: 1, standby: 1 }, { witness: true });
  const drill = new Drill(federation, BACKENDS.file);
  afterEach(() => drill.close());

  async function copiedRows(): Promise<number[] | undefined> {
    const directory = join(federation.members.standby.entry.dataDir, 'volumes/btrfs/linked/shop/data-database-0');
    const [{ id }] = JSON.parse(await readFile(join(directory, 'index.json'), 'utf8'));
    const rows = rowsIn(await readFile(join(directory, id, 'rows'), 'utf8'));
    return rows.length > 0 ? rows : undefined;
  }

  it('is stopped at a frozen home, answers by name from the standby, and moves back with every row', async () => {
    await drill.open();
    await drill.protect({ exclusive: true });
    const { value: copied } = await eventually('the standby has rows', 120_000, copiedRows);
    const { servingMs, homeRanMs, missing } = await drill.loseHome('freeze');
    assert.ok(homeRanMs > 0, 'the front end was never seen at the frozen home');
    assert.deepEqual(
      missing.filter((row) => copied.includes(row)),
      [],
    );
    note(`the home's pods ended after ${Math.round(homeRanMs)} ms, the standby served after ${Math.round(servingMs)}`);
    federation.members.home.thaw();
    await drill.moveBack();
    await drill.restoreUnsent(missing);
  });
});
