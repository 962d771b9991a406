// Runs ShellCheck on every shell script of the repository, found by its name or its first line. Part of npm run check.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

// These notes describe what the scripts do on purpose: `A && B || die`, programs in single quotes for another shell, and
// functions that only a trap calls. The programs in native/ are checked for them too.
const IDIOMS = 'SC2015,SC2016,SC2317';

/** @param {string} file */
const isShell = (file) =>
  file.endsWith('.sh') || (!/\.\w+$/.test(file) && /^#!.*\b(ba)?sh\b/.test(readFileSync(file, 'latin1').slice(0, 40)));

const listing = ['ls-files', '--cached', '--others', '--exclude-standard', ':!test/fixtures'];
const scripts = execFileSync('git', listing, { encoding: 'utf8' }).split('\n').filter(existsSync).filter(isShell);

/** @param {string[]} args */
function passes(args) {
  const { status, error } = spawnSync('shellcheck', ['--external-sources', '--source-path=SCRIPTDIR', ...args], {
    stdio: 'inherit',
  });
  if (error) console.log(`  cannot run shellcheck: ${error.message}`);
  return status === 0;
}

const results = [
  passes(scripts.filter((file) => file.startsWith('native/'))),
  passes([`--exclude=${IDIOMS}`, ...scripts.filter((file) => !file.startsWith('native/'))]),
];
process.exit(results.every(Boolean) ? 0 : 1);
