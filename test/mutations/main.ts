/** See `scripts/mutations`. Runs from the root of the checkout. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { runDataHistory, runWorkerHistory } from '../simulation/data/history.js';
import { mutated, MUTATIONS, type ByHistory, type ByTest, type Mutation } from '../simulation/data/mutations.js';

const COPIED = ['src', 'native', 'test', 'package.json', 'tsconfig.json', '.mocharc.json'];

interface Verdict {
  readonly isFound: boolean;
  readonly text: string;
}

const node = (cwd: string, ...args: string[]) =>
  spawnSync(process.execPath, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });

async function byHistory(copy: string, name: string, foundBy: ByHistory): Promise<Verdict> {
  const search = node(copy, '--import', 'tsx', 'test/mutations/search.ts', name);
  if (search.status !== 0) return { isFound: false, text: 'no history noticed' };
  const { seed, problem } = JSON.parse(search.stdout) as { seed: number; problem: string };
  const [other] = (await (foundBy.hasWorkers ? runWorkerHistory : runDataHistory)(seed)).problems;
  const replay = `SEED=${foundBy.hasWorkers ? 'w' : ''}${seed}`;
  if (other !== undefined) return { isFound: false, text: `${replay} fails with the safeguard too: ${other}` };
  const advice = seed === foundBy.seed ? '' : ' (record this seed in mutations.ts)';
  return { isFound: true, text: `${replay}${advice}: ${problem}` };
}

/** The test itself passes in CI, so it is run only without the safeguard. */
function byTest(copy: string, { test, title }: ByTest): Verdict {
  const { stdout } = node(copy, 'node_modules/.bin/mocha', '--no-color', '--fgrep', title, test);
  const isFound = /^ {2}1 failing$/m.test(stdout) && stdout.includes('AssertionError');
  return { isFound, text: `${test}: "${title}" ${isFound ? 'fails' : 'does not notice'}` };
}

async function judge(copy: string, name: string, mutation: Mutation): Promise<Verdict> {
  const { file, foundBy } = mutation;
  const source = readFileSync(file, 'utf8');
  writeFileSync(join(copy, file), mutated(source, mutation));
  const verdict = 'seed' in foundBy ? await byHistory(copy, name, foundBy) : byTest(copy, foundBy);
  writeFileSync(join(copy, file), source);
  return verdict;
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(MUTATIONS);
const copy = mkdtempSync(join(tmpdir(), 'skein-mutations-'));
try {
  for (const path of COPIED) cpSync(path, join(copy, path), { recursive: true });
  symlinkSync(resolve('node_modules'), join(copy, 'node_modules'));
  for (const name of names) {
    const mutation = MUTATIONS[name];
    const { isFound, text } = mutation
      ? await judge(copy, name, mutation)
      : { isFound: false, text: `the names are ${Object.keys(MUTATIONS).join(', ')}` };
    console.log(`${isFound ? 'ok    ' : 'FAILED'}  ${name}: ${text}`);
    if (!isFound) process.exitCode = 1;
  }
} finally {
  rmSync(copy, { recursive: true, force: true });
}
