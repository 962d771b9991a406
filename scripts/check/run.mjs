// npm run check: formatting, types, lint, import rules, the clock and randomness seam. Prints what is wrong, exits non-zero.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
process.chdir(root);
let failed = false;

async function run(title, command, ...args) {
  const child = spawn(command, args, { stdio: 'inherit', env: { ...process.env, FORCE_COLOR: '0' } });
  const [status] = await once(child, 'exit');
  console.log(`${status === 0 ? 'ok  ' : 'FAIL'} ${title}`);
  failed ||= status !== 0;
}

const bin = (name) => `node_modules/.bin/${name}`;
// Without its cache, it takes longer than all the rest.
const formatted = run('format', process.execPath, 'scripts/check/format.mjs');
await run('types', bin('tsc'), '--noEmit');
await run('types of the dashboard', bin('tsc'), '-p', 'src/ui');
await run('types of the scripts in JavaScript', bin('tsc'), '-p', 'scripts/check/tsconfig.javascript.json');
await run('lint', bin('oxlint'), '--type-aware', '--quiet', 'src', 'test', 'scripts');
await run('shell scripts', process.execPath, 'scripts/check/shell.mjs');
await formatted;
await run('import cycles', process.execPath, 'scripts/check/cycles.mjs');
await run('rules of src/', process.execPath, 'scripts/check/rules.mjs');
process.exit(failed ? 1 : 0);
