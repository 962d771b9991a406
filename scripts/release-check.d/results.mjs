// The verdicts of scripts/release-check. The generated page is also the state from which a run resumes.
//
//   declare -f | results.mjs RELEASES COMMAND...     RELEASES names the earlier releases that steps compare with
//
//   commit                   the commit under test, with + if the checkout differs from it
//   inputs STEP              the files on which the step's verdict depends
//   keys STEP...             the hash of each step's inputs, as JSON
//   due OPTIONS STEP...      the steps that have not passed on these inputs
//   varying STEP...          the steps that do more in a search
//   record STEP VERDICT COMMIT SECONDS OPTIONS KEYS STEP...
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { codeOf, inputFinder } from './inputs.mjs';

const PAGE = 'docs/internals/release-check.md';
/** These pages report a run, so a change to them leaves its verdicts valid. */
const REPORTS = [PAGE, 'docs/concepts/conformance.md', 'docs/concepts/benchmarks.md', 'docs/operate/known-issues.md'];
const SOURCE = ['--', '.', ...REPORTS.map((path) => `:!${path}`)];

const HEAD = `# Release check

Written by \`scripts/release-check\`, whose \`--help\` describes the steps. A release needs every step passed without options. The last
column is a hash of the step's inputs, and a verdict holds for as long as they have that hash. A \`+\` marks uncommitted changes.

| step | verdict | commit | seconds | options | inputs |
|---|---|---|--:|---|---|
`;

function git(...args) {
  const { status, stdout, stderr } = spawnSync('git', args, { encoding: 'utf8', maxBuffer: Infinity });
  if (status !== 0) throw new Error(`git ${args[0]} failed: ${stderr}`);
  return stdout.trim();
}

const commitUnderTest = () =>
  git('log', '-1', '--format=%H', ...SOURCE).slice(0, 10) + (git('status', '--porcelain', ...SOURCE) ? '+' : '');

const [releases, command, ...args] = process.argv.slice(2);
const declarations = await text(process.stdin);

const list = (name, ...options) =>
  git(name, '-z', ...options, ...SOURCE)
    .split('\0')
    .filter(Boolean);
/** Each file's mode, hash and name. */
const committed = new Map(list('ls-files', '--stage').map((entry) => [entry.split('\t')[1], entry]));
const changed = new Set([
  ...list('diff', '--name-only', '--no-renames', 'HEAD'),
  ...list('ls-files', '--others', '--exclude-standard'),
]);
const inputsOf = inputFinder([...new Set([...committed.keys(), ...changed])]);

/** Empty if an input has uncommitted changes, because some steps test a clone. */
function keyOf(step) {
  const code = codeOf(step, declarations);
  const files = inputsOf(code);
  if (files.some((file) => changed.has(file))) return '';
  const parts = [releases, code, ...files.map((file) => committed.get(file))];
  return createHash('sha256').update(parts.join('\n')).digest('hex').slice(0, 12);
}

function readResults() {
  const lines = existsSync(PAGE) ? readFileSync(PAGE, 'utf8').split('\n') : [];
  return new Map(
    lines.map((line) => {
      const [, step, verdict, commit, seconds, options, key = ''] = line.split('|').map((cell) => cell.trim());
      return [step, { verdict, commit, seconds, options, key }];
    }),
  );
}

const hasPassed = (result, key, options) =>
  result?.verdict === 'passed' && key !== '' && result.key === key && result.options === options;

function due() {
  const [options, ...steps] = args;
  const results = readResults();
  return steps.filter((step) => !hasPassed(results.get(step), keyOf(step), options));
}

function record() {
  const [step, verdict, commit, seconds, options, keys, ...steps] = args;
  const results = readResults();
  // Tests are read from the checkout, which may have changed since the run began.
  const began = JSON.parse(keys)[step];
  const key = began === keyOf(step) ? began : '';
  const addsNothing = verdict === 'passed' && options !== '' && hasPassed(results.get(step), key, '');
  if (!addsNothing) results.set(step, { verdict, commit, seconds, options, key });
  const rows = steps.map((name) => {
    const row = results.get(name) ?? { verdict: 'not run', commit: '', seconds: '', options: '', key: '' };
    return `| ${[name, row.verdict, row.commit, row.seconds, row.options, row.key].join(' | ')} |\n`;
  });
  writeFileSync(`${PAGE}.new`, HEAD + rows.join(''));
  renameSync(`${PAGE}.new`, PAGE);
}

const varies = (step) => /\$\{?(short|seed)\b/.test(codeOf(step, declarations));

if (command === 'commit') console.log(commitUnderTest());
else if (command === 'inputs') console.log(inputsOf(codeOf(args[0], declarations)).join('\n'));
else if (command === 'keys') console.log(JSON.stringify(Object.fromEntries(args.map((step) => [step, keyOf(step)]))));
else if (command === 'due') console.log(due().join(' '));
else if (command === 'varying') console.log(args.filter(varies).join(' '));
else if (command === 'record') record();
else throw new Error(`no command ${command}`);
