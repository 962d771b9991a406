// The project's own rules for src/: imports between folders, the clock and randomness seam, erasure of volume data, regular expressions. Part of npm run check.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { agentProblems, tableProblems } from './agent.mjs';
import { commentProblems } from './comments.mjs';
import { checkErasure } from './erasure.mjs';
import { errorProblems } from './errors.mjs';
import { listenerProblems } from './listeners.mjs';
import { pastProblems } from './past.mjs';
import { checkRegexes } from './regexes.mjs';
import { tenantProblems } from './tenants.mjs';
import { uidProblems } from './uids.mjs';

let failed = false;

function report(title, problems) {
  for (const problem of problems) console.log(`  ${problem}`);
  console.log(`${problems.length === 0 ? 'ok  ' : 'FAIL'} ${title}`);
  failed ||= problems.length > 0;
}

const listed = spawnSync('git', ['ls-files', '--cached', '--others', '--exclude-standard', 'src', 'test/simulator'], {
  encoding: 'utf8',
});
const files = listed.stdout.split('\n').filter((file) => /\.tsx?$/.test(file) && existsSync(file));
const sources = files.filter((file) => file.startsWith('src/'));
const rules = JSON.parse(readFileSync('scripts/check/imports.json', 'utf8'));
// The longest rule first, so that `security/ca` is found before `security`.
const rooms = Object.keys(rules).sort((a, b) => b.length - a.length);
/** What features do for commands that work on this machine. */
const FEATURE_COMMANDS = [
  'features/shutdown/signals.js',
  'features/backups/restore-from-target.js',
  'features/federation/third-site.js',
  'features/workers/machine/leave.js',
  'features/workers/role.js',
];
const roomOf = (path) => rooms.find((room) => path === room || path.startsWith(`${room}/`));

/** The import table: a file may import its own room, `base`, and what its room's row names. */
function importProblems(file) {
  const path = file.slice('src/'.length);
  const room = roomOf(path);
  if (!room) return [`${file}: no row in scripts/check/imports.json for this folder`];
  const problems = [];
  for (const [, target] of readFileSync(file, 'utf8').matchAll(/(?:from|import)\s*\(?\s*'(\.[^']+)'/g)) {
    const to = posix.join(posix.dirname(path), target);
    // A room inside this one, such as a feature inside `features`, is not part of it.
    if (roomOf(to) === room) continue;
    const allowed = ['base', ...rules[room]];
    // The CLI starts the agent, and looks at data directories; only these commands do.
    if (
      /^cli\/commands\/(agent|backup|restore|store|check|link-witness|install|uninstall|reset|upgrade)\.ts$/.test(path)
    )
      allowed.push('agent', 'admin/offline', 'security/identity', 'security/ca/has-identity.js', ...FEATURE_COMMANDS);
    if (!allowed.some((prefix) => to === prefix || to.startsWith(`${prefix}/`)))
      problems.push(`${file}: must not import ${target}`);
  }
  return problems;
}

/** Nothing outside `base/` reads the machine's clock or rolls dice. */
function seamProblems(file) {
  if (file.startsWith('src/base/') || file === 'src/ui/page-clock.ts') return [];
  return readFileSync(file, 'utf8')
    .split('\n')
    .flatMap((line, i) =>
      /\b(Date\.now|setTimeout|setInterval|setImmediate|Math\.random|performance\.now|AbortSignal\.timeout)\(|new Date\(\)/.test(
        line,
      ) && !/^\s*(\*|\/\/)/.test(line)
        ? [`${file}:${i + 1}: ${line.trim()}`]
        : [],
    );
}

/** Scripts start tests as programs, and only unit tests import scripts. */
function harnessProblems() {
  const importing = (folder, ...paths) =>
    spawnSync('git', ['grep', '--untracked', '-nE', `(from|import)[ (]*'(\\.\\./)+${folder}/`, '--', ...paths], {
      encoding: 'utf8',
    }).stdout;
  return (importing('test', 'scripts') + importing('scripts', 'test', ':!test/unit')).split('\n').filter(Boolean);
}

report('scripts and the test harness do not import each other', harnessProblems());
report('imports', [...tableProblems(rules), ...sources.flatMap(importProblems)]);
const wiring = sources.filter((file) => file.startsWith('src/agent/'));
report('src/agent only wires', agentProblems(new Map(wiring.map((file) => [file, readFileSync(file, 'utf8')]))));
report('clock and randomness only through base/', files.flatMap(seamProblems));
report('only the trash erases volume data', checkErasure(sources));
report(
  'comments',
  files.flatMap((file) => commentProblems(file, readFileSync(file, 'utf8'))),
);
report(
  'features work on one namespace at a time',
  sources.flatMap((file) => tenantProblems(file, readFileSync(file, 'utf8'))),
);
report(
  'listeners come from one factory',
  sources.flatMap((file) => listenerProblems(file, readFileSync(file, 'utf8'))),
);
report(
  'no error is discarded where data is kept',
  sources.flatMap((file) => errorProblems(file, readFileSync(file, 'utf8'))),
);
report(
  'no uid is defaulted',
  sources.flatMap((file) => uidProblems(file, readFileSync(file, 'utf8'))),
);
report(
  'only migrations know of other releases',
  sources.flatMap((file) => pastProblems(file, readFileSync(file, 'utf8'))),
);
report('regular expressions are linear', checkRegexes(sources));
process.exit(failed ? 1 : 0);
