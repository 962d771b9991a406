// The verdicts of scripts/release-check. The generated page is also the state from which a run resumes.
//
//   results.mjs commit                                       the commit under test, with + if the checkout differs from it
//   results.mjs due OPTIONS STEP...                          the steps that have not passed on this source
//   results.mjs record STEP VERDICT COMMIT SECONDS OPTIONS STEP...
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';

const PAGE = 'docs/internals/release-check.md';
/** These pages report a run, so a change to them leaves its verdicts valid. */
const REPORTS = [PAGE, 'docs/concepts/conformance.md', 'docs/concepts/benchmarks.md', 'docs/operate/known-issues.md'];
const SOURCE = ['--', '.', ...REPORTS.map((path) => `:!${path}`)];

const HEAD = `# Release check

Written by \`scripts/release-check\`, whose \`--help\` describes the steps. A release needs every step passed at one commit, without
options. A \`+\` marks uncommitted changes.

| step | verdict | commit | seconds | options |
|---|---|---|--:|---|
`;

function git(...args) {
  const { status, stdout, stderr } = spawnSync('git', args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`git ${args[0]} failed: ${stderr}`);
  return stdout.trim();
}

const commitUnderTest = () =>
  git('log', '-1', '--format=%H', ...SOURCE).slice(0, 10) + (git('status', '--porcelain', ...SOURCE) ? '+' : '');

function readResults() {
  const lines = existsSync(PAGE) ? readFileSync(PAGE, 'utf8').split('\n') : [];
  return new Map(
    lines.map((line) => {
      const [, step, verdict, commit, seconds, options] = line.split('|').map((cell) => cell.trim());
      return [step, { verdict, commit, seconds, options }];
    }),
  );
}

/** A full run also stands for a short one. */
const hasPassed = (result, commit, options) =>
  result?.verdict === 'passed' &&
  result.commit === commit &&
  !commit.endsWith('+') &&
  (result.options === options || (result.options === '' && options === '--short'));

function due(args) {
  const [options, ...steps] = args;
  const [results, commit] = [readResults(), commitUnderTest()];
  return steps.filter((step) => !hasPassed(results.get(step), commit, options));
}

function record(args) {
  const [step, verdict, began, seconds, options, ...steps] = args;
  const results = readResults();
  // Tests are read from the checkout, which may have changed during the step.
  const commit = began === commitUnderTest() || began.endsWith('+') ? began : `${began}+`;
  const addsNothing = verdict === 'passed' && options !== '' && hasPassed(results.get(step), commit, '');
  if (!addsNothing) results.set(step, { verdict, commit, seconds, options });
  const rows = steps.map((name) => {
    const row = results.get(name) ?? { verdict: 'not run', commit: '', seconds: '', options: '' };
    return `| ${[name, row.verdict, row.commit, row.seconds, row.options].join(' | ')} |\n`;
  });
  writeFileSync(`${PAGE}.new`, HEAD + rows.join(''));
  renameSync(`${PAGE}.new`, PAGE);
}

const [command, ...args] = process.argv.slice(2);
if (command === 'commit') console.log(commitUnderTest());
else if (command === 'due') console.log(due(args).join(' '));
else if (command === 'record') record(args);
else throw new Error(`no command ${command}`);
