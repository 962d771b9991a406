/** See `scripts/mutations`. Runs from the root of the checkout. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { runDataHistory } from '../../test/simulation/data/history.js';
import { mutated, MUTATIONS, type Mutation } from '../../test/simulation/data/mutations.js';

const COPIED = ['src', 'native', 'test/simulation', 'scripts/mutations.d', 'package.json', 'tsconfig.json'];

async function isFound(copy: string, name: string, mutation: Mutation): Promise<boolean> {
  const source = readFileSync(mutation.file, 'utf8');
  writeFileSync(join(copy, mutation.file), mutated(source, mutation));
  const search = spawnSync(process.execPath, ['--import', 'tsx', 'scripts/mutations.d/search.ts', name], {
    cwd: copy,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  writeFileSync(join(copy, mutation.file), source);
  if (search.status !== 0) {
    console.log(`FAILED  ${name}: no history noticed`);
    return false;
  }
  const { seed, problem } = JSON.parse(search.stdout) as { seed: number; problem: string };
  const [other] = (await runDataHistory(seed)).problems;
  if (other === undefined) console.log(`ok      ${name}: SEED=${seed}: ${problem}`);
  else console.log(`FAILED  ${name}: SEED=${seed} fails with the safeguard too: ${other}`);
  return other === undefined;
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(MUTATIONS);
const copy = mkdtempSync(join(tmpdir(), 'skein-mutations-'));
try {
  for (const path of COPIED) cpSync(path, join(copy, path), { recursive: true });
  symlinkSync(resolve('node_modules'), join(copy, 'node_modules'));
  for (const name of names) {
    const mutation = MUTATIONS[name];
    if (!mutation) console.log(`FAILED  ${name}: the names are ${Object.keys(MUTATIONS).join(', ')}`);
    if (!mutation || !(await isFound(copy, name, mutation))) process.exitCode = 1;
  }
} finally {
  rmSync(copy, { recursive: true, force: true });
}
