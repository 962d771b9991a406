// npm's `prepare`: builds the bundle for `npm pack`, for `npm publish` and for an installation from a Git repository.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { hideDependencies } from './packed-manifest.mjs';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const {
  npm_command: npmCommand,
  npm_config_global: global,
  npm_config_global_prefix: prefix = '',
  npm_config_ignore_scripts: ignoreScripts,
  // npm sets this in the temporary clone of a Git dependency.
  _PACOTE_NO_PREPARE_: gitSource,
  npm_execpath: npm = 'npm',
} = process.env;
const isPacking = npmCommand === 'pack' || npmCommand === 'publish';
const hasPackages = () => existsSync(join(root, 'node_modules/esbuild'));

// `npm install -g git+…` should install the packages of its clone, but passes `--global` on to the npm that does it, which then
// links the clone into the place where the result is to go (npm/cli#6984).
function removeLinkToClone() {
  const place = join(prefix, 'lib/node_modules/skein');
  if (existsSync(place) && realpathSync(place) === realpathSync(root)) {
    rmSync(place);
    mkdirSync(place);
  }
}

/** The outer npm's options are inherited through the environment, and its standard output may be parsed (`npm pack --json`). */
function installPackages() {
  const overrides = ['--global=false', '--dry-run=false', '--include=dev'];
  const [program, ...first] = npm.endsWith('.js') ? [process.execPath, npm] : [npm];
  const args = [...first, 'ci', ...overrides, '--ignore-scripts', '--no-audit', '--no-fund'];
  const { status } = spawnSync(program, args, { cwd: root, stdio: ['ignore', 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}

if (!hasPackages()) {
  if (global === 'true') removeLinkToClone();
  if (global === 'true' || isPacking) installPackages();
}
// `npm ci --omit=dev` in a checkout has nothing to build with, and needs no bundle.
if (hasPackages()) await import('./bundle.mjs');
// With --ignore-scripts, npm 10 runs `prepare` but not `postpack`.
if (gitSource || (isPacking && ignoreScripts !== 'true')) hideDependencies();
