/** The program under test: the release for this machine, unpacked in `dist/release`, with the Node.js that it ships. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './lab.js';

const RELEASE = join(ROOT, 'dist/release');
const RELEASED_MAIN = join(RELEASE, 'bundle/cli/main.js');
const SOURCES = new URL('../../sources.mjs', import.meta.url).href;

/** The main module. `SKEIN_PROGRAM` names another, such as `src/cli/main.ts`. */
export const MAIN = process.env['SKEIN_PROGRAM'] ?? RELEASED_MAIN;

const RECORDER = new URL('./recorder.mjs', import.meta.url).href;

/** The options that make the release note which of its functions run. `test/recording.mjs` says when. */
function recorder(): string[] {
  const file = process.env['SKEIN_TEST_RECORD_TO'];
  return file ? ['--import', `${RECORDER}?${Buffer.from(file).toString('base64url')}`] : [];
}

let upToDate = false;

/**
 * The command line that runs a main module: of a release, with the Node.js beside it, or of a build or the source, with this
 * process's. A stale `dist/release` is rebuilt first.
 */
export function commandLine(main: string, ...args: readonly string[]): [program: string, ...args: string[]] {
  if (main === RELEASED_MAIN && !upToDate) {
    execFileSync(join(ROOT, 'scripts/release'), ['--unpacked'], { stdio: ['ignore', 'ignore', 'inherit'] });
    upToDate = true;
  }
  const shipped = join(main, '../../../bin/node');
  const loader = main.endsWith('.ts') ? ['--import', SOURCES] : main === RELEASED_MAIN ? recorder() : [];
  return [existsSync(shipped) ? shipped : process.execPath, ...loader, main, ...args];
}
