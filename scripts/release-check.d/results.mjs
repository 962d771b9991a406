// The verdicts of scripts/release-check. The generated page is also the state from which a run resumes.
//
//   declare -f | results.mjs RELEASES COMMAND...     RELEASES names the earlier releases that steps compare with
//
//   commit                   the commit under test, with + if the checkout differs from it
//   inputs STEP              the files on which the step's verdict depends
//   keys STEP...             the hash of each step's inputs, as JSON
//   due OPTIONS STEP...      the steps that have not passed on these inputs
//   varying STEP...          the steps that do more in a search
//   record STEP VERDICT COMMIT SECONDS OPTIONS KEYS NOTES STEP...     NOTES is the folder in which the step has noted what it executed
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { concernOf, editOf } from '../test.d/edits.mjs';
import { git, gitList, isCommit, textAt } from '../test.d/git.mjs';
import { Graph, isSource } from '../test.d/graph.mjs';
import { COMMITTED, executedIn, readRecord, writeRecord } from '../test.d/record.mjs';
import { codeOf, inputsOf, isRecorded } from './inputs.mjs';

const PAGE = 'test/release/verdicts.md';
const RECORD = 'test/release/record.json';
/** These pages report a run, so a change to them leaves its verdicts valid. */
const REPORTS = [
  PAGE,
  RECORD,
  COMMITTED,
  'docs/concepts/conformance.md',
  'docs/concepts/benchmarks.md',
  'docs/operate/known-issues.md',
];
const SOURCE = ['--', '.', ...REPORTS.map((path) => `:!${path}`)];

const HEAD = `# Release check

Written by \`scripts/release-check\`, whose \`--help\` describes the steps. A release needs every step passed without options. The last
column is a hash of the step's inputs, and a verdict holds for as long as they have that hash. A run with uncommitted changes gives no verdict.

| step | verdict | commit | seconds | options | inputs |
|---|---|---|--:|---|---|
`;

const commitUnderTest = () =>
  git('log', '-1', '--format=%H', ...SOURCE).slice(0, 10) + (git('status', '--porcelain', ...SOURCE) ? '+' : '');

const [releases, command, ...args] = process.argv.slice(2);
const declarations = await text(process.stdin);

const list = (name, ...options) => gitList(name, ...options, ...SOURCE);
/** Each file's mode, hash and name. */
const committed = new Map(list('ls-files', '--stage').map((entry) => [entry.split('\t')[1], entry]));
const changed = new Set([
  ...list('diff', '--name-only', '--no-renames', 'HEAD'),
  ...list('ls-files', '--others', '--exclude-standard'),
]);
const graph = new Graph([...new Set([...committed.keys(), ...changed])]);
const executed = readRecord(RECORD);

/** Empty if an input has uncommitted changes, because some steps test a clone. */
function keyOf(step) {
  const code = codeOf(step, declarations);
  const files = inputsOf(code, graph);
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

/** Whether a recorded step has executed source that differs from that of its verdict. */
function ranChangedSource(step, { commit }) {
  if (!isRecorded(codeOf(step, declarations))) return false;
  if (!isCommit(commit)) return true;
  const runs = [...executed.values()].flatMap(({ ran }) => (ran ? [ran] : []));
  const ran = executed.get(step)?.ran;
  return [...list('diff', '--name-only', '--no-renames', commit), ...changed].filter(isSource).some((file) => {
    if (!ran || changed.has(file)) return true;
    const edit = editOf(file, textAt(commit, file), textAt('HEAD', file));
    return edit !== undefined && concernOf(file, edit, graph, runs)(ran) !== undefined;
  });
}

function hasPassed(step, result, options) {
  if (result?.verdict !== 'passed' || result.options !== options || result.commit.endsWith('+')) return false;
  return result.key !== '' && result.key === keyOf(step) && !ranChangedSource(step, result);
}

function due() {
  const [options, ...steps] = args;
  const results = readResults();
  return steps.filter((step) => !hasPassed(step, results.get(step), options));
}

function keepExecuted(step, seconds, notes) {
  const files = existsSync(notes) ? readdirSync(notes).filter((file) => file.endsWith('.ran')) : [];
  executed.set(step, { seconds: Number(seconds), ran: executedIn(files.map((file) => join(notes, file))) });
  writeRecord(RECORD, executed);
}

function record() {
  const [step, verdict, commit, seconds, options, keys, notes, ...steps] = args;
  // Tests are read from the checkout, which may have changed since the run began.
  if (commit.endsWith('+') || commit !== commitUnderTest()) {
    console.log(`no verdict for ${step}: the checkout has uncommitted changes, or has changed during the run`);
    return;
  }
  const results = readResults();
  if (verdict === 'passed' && options !== '' && hasPassed(step, results.get(step), '')) return;
  results.set(step, { verdict, commit, seconds, options, key: JSON.parse(keys)[step] });
  if (isRecorded(codeOf(step, declarations))) keepExecuted(step, seconds, notes);
  const rows = steps.map((name) => {
    const row = results.get(name) ?? { verdict: 'not run', commit: '', seconds: '', options: '', key: '' };
    return `| ${[name, row.verdict, row.commit, row.seconds, row.options, row.key].join(' | ')} |\n`;
  });
  const hours = steps.reduce((sum, name) => sum + Number(results.get(name)?.seconds ?? 0), 0) / 3600;
  writeFileSync(`${PAGE}.new`, `${HEAD}${rows.join('')}\nTogether, these took ${hours.toFixed(1)} hours.\n`);
  renameSync(`${PAGE}.new`, PAGE);
}

const varies = (step) => /\$\{?(short|seed)\b/.test(codeOf(step, declarations));

if (command === 'commit') console.log(commitUnderTest());
else if (command === 'inputs') console.log(inputsOf(codeOf(args[0], declarations), graph).join('\n'));
else if (command === 'keys') console.log(JSON.stringify(Object.fromEntries(args.map((step) => [step, keyOf(step)]))));
else if (command === 'due') console.log(due().join(' '));
else if (command === 'varying') console.log(args.filter(varies).join(' '));
else if (command === 'record') record();
else throw new Error(`no command ${command}`);
