// Checks Prettier's format, but only of contents that have not passed before. Prettier's own cache is keyed by absolute path; this one
// is keyed by content and lies in the Git directory, so all worktrees share it.
import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';

const FOLDERS = ['src', 'test', 'scripts', 'config'];
const SETTINGS = ['.prettierrc.json', '.prettierignore', 'node_modules/prettier/package.json'];
/** Prettier has one thread. */
const PROCESSES = 2;

function cacheFile() {
  if (!existsSync('.git')) return 'dist/formatted';
  try {
    return join(execFileSync('git', ['rev-parse', '--git-common-dir'], { encoding: 'utf8' }).trim(), 'skein-formatted');
  } catch {
    // Git refuses a repository that belongs to another user.
    return 'dist/formatted';
  }
}

const cache = cacheFile();
const passed = new Set(existsSync(cache) ? readFileSync(cache, 'utf8').split('\n') : []);
const settings = createHash('sha256');
for (const file of SETTINGS) settings.update(readFileSync(file));

const unchecked = FOLDERS.flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
)
  .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile())
  .map((file) => ({ file, key: settings.copy().update(`${file}\0`).update(readFileSync(file)).digest('base64') }))
  .filter(({ key }) => !passed.has(key));

async function check(share) {
  if (share.length === 0) return;
  const args = ['--list-different', '--ignore-unknown', ...share.map(({ file }) => file)];
  const child = spawn('node_modules/.bin/prettier', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.on('data', (chunk) => (output += chunk));
  const [status] = await once(child, 'close');
  const wrong = output.split('\n').filter(Boolean);
  for (const file of wrong) console.log(`${file}: not formatted; run npx prettier --write ${file}`);
  if (status !== 0) process.exitCode = 1;
  // Any other status means that Prettier itself failed, perhaps before it had read every file.
  if (status !== (wrong.length === 0 ? 0 : 1)) return;
  const keys = share.filter(({ file }) => !wrong.includes(file)).map(({ key }) => `${key}\n`);
  mkdirSync(dirname(cache), { recursive: true });
  appendFileSync(cache, keys.join(''));
}

await Promise.all(
  Array.from({ length: PROCESSES }, (_, n) => check(unchecked.filter((_file, index) => index % PROCESSES === n))),
);
