/** Runs the machine parts of the migrations, before an agent starts. A file notes the last one that has run. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { makeDirectories, renameForGood } from '../base/directories.js';
import { exists, unlessMissing } from '../base/expected-errors.js';
import { errorText } from '../base/log.js';
import type { Machine } from './migration.js';
import { copyStore } from './store-copy.js';
import { MIGRATIONS } from './table.js';

const NOTE = 'migration';

async function note(dataDir: string, number: number): Promise<void> {
  const path = join(dataDir, NOTE);
  await writeFile(`${path}.part`, `${number}\n`, { mode: 0o600, flush: true });
  await renameForGood(`${path}.part`, path);
}

/** `hasRun`: an agent has used this data directory before. */
export async function migrateMachine(machine: Machine, hasRun: boolean, migrations = MIGRATIONS): Promise<void> {
  const { dataDir, role } = machine;
  const done = Number(await readFile(join(dataDir, NOTE), 'utf8').catch(unlessMissing)) || 0;
  const due = migrations.filter(({ number }) => number > done);
  const last = due.at(-1);
  if (!last) return;
  if (!hasRun && !(await exists(join(dataDir, 'store')))) {
    await makeDirectories(dataDir, 0o700);
    return note(dataDir, last.number);
  }
  // A witness has nothing that the peers lack.
  if (role === 'peer') await explained('copy the store aside', copyStore(dataDir));
  for (const migration of due) {
    const { machine: run } = await migration.load();
    await explained(`run migration ${migration.number} (${migration.name})`, run?.(machine));
  }
  await note(dataDir, last.number);
}

const explained = async (what: string, work: Promise<void> | undefined) =>
  work?.catch((cause: unknown) => {
    throw new Error(`cannot ${what}: ${errorText(cause)}`, { cause });
  });
