/** The program under test: the release for this machine, unpacked in `dist/release`, with the Node.js that it ships. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from './lab.js';

const RELEASE = join(ROOT, 'dist/release');
const RELEASED_MAIN = join(RELEASE, 'bundle/cli/main.js');
const SOURCES = new URL('../../sources.mjs', import.meta.url).href;

/** The main module. `SKEIN_PROGRAM` names another, which runs on this process's Node.js. */
export const MAIN = process.env['SKEIN_PROGRAM'] ?? RELEASED_MAIN;

let upToDate = false;

/** The command line that runs a main module: the release's, another build's or the source's. Rebuilds a stale release first. */
export function commandLine(main: string, ...args: readonly string[]): [program: string, ...args: string[]] {
  if (main !== RELEASED_MAIN) {
    return [process.execPath, ...(main.endsWith('.ts') ? ['--import', SOURCES] : []), main, ...args];
  }
  if (!upToDate)
    execFileSync(join(ROOT, 'scripts/release'), ['--unpacked'], { stdio: ['ignore', 'ignore', 'inherit'] });
  upToDate = true;
  return [join(RELEASE, 'bin/node'), main, ...args];
}
