import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/log.js';
import { migrateMachine } from '../../../src/migrations/machine.js';
import type { Machine, Migration } from '../../../src/migrations/migration.js';
import { STORE_COPY } from '../../../src/migrations/store-copy.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { viewStore } from '../../../src/store/level/view.js';

describe("a machine's migrations", () => {
  let dataDir: string;
  let ran: number[];
  let broken: number | undefined;
  const table = (...numbers: number[]): Migration[] =>
    numbers.map((number) => ({
      number,
      name: 'step',
      level: 1,
      load: async () => ({
        async machine() {
          if (number === broken) throw new Error('no room');
          ran.push(number);
        },
      }),
    }));
  const migrate = (hasRun: boolean, migrations: Migration[], role: Machine['role'] = 'peer') =>
    migrateMachine({ role, dataDir, command: systemCommand, log: silentLogger }, hasRun, migrations);

  async function write(key: string, { compact = false } = {}): Promise<void> {
    const disk = new LevelDisk(join(dataDir, 'store'));
    await disk.open();
    await disk.write([{ type: 'put', key, value: Buffer.from('x') }], { sync: true });
    if (compact) await disk.compact();
    await disk.close();
  }

  beforeEach(async () => {
    [dataDir, ran, broken] = [await mkdtemp(join(tmpdir(), 'skein-migrations-')), [], undefined];
  });
  afterEach(() => rm(dataDir, { recursive: true }));

  it('run once each, and not at all for what a new machine began with', async () => {
    await migrate(false, table(1, 2));
    await migrate(true, table(1, 2));
    await migrate(true, table(1, 2, 3, 4));
    await migrate(true, table(1, 2, 3, 4));
    // A rollback, and the same upgrade again.
    await migrate(true, table(1, 2));
    await migrate(true, table(1, 2, 3, 4));
    assert.deepEqual(ran, [3, 4]);
  });

  it('keep the agent from starting when one fails, and are repeated at the next start', async () => {
    broken = 2;
    await assert.rejects(migrate(true, table(1, 2, 3)), /^Error: cannot run migration 2 \(step\): no room$/);
    broken = undefined;
    await migrate(true, table(1, 2, 3));
    assert.deepEqual(ran, [1, 1, 2, 3]);
  });

  it("copy a peer's store aside first, and the copy stays as it was", async () => {
    await write('o/in-a-table', { compact: true });
    await write('o/in-the-log');
    await migrate(true, table(1));
    await write('o/later', { compact: true });
    await migrate(true, table(1));
    const view = await viewStore(join(dataDir, STORE_COPY));
    const keys = await Array.fromAsync(view.scan('o/', 'o0'), ([key]) => key).finally(() => view.close());
    assert.deepEqual(keys, ['o/in-a-table', 'o/in-the-log']);
  });

  it("make no copy of a witness's store, which may have Secrets to remove", async () => {
    await write('o/x');
    await migrate(true, table(1), 'witness');
    assert.deepEqual((await readdir(dataDir)).toSorted(), ['migration', 'store', 'store.mark']);
  });
});
