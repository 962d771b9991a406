// Reads lines `TIER FILE`, and prints those that the changes since BASE can break. The reasons go to the error output.
//
//   changed.mjs [BASE]     without BASE, main; changes count from the commit that BASE and HEAD have in common
import { existsSync, readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { chooser } from './choice.mjs';
import { git, gitList, isCommit, textAt } from './git.mjs';
import { Graph, isSource } from './graph.mjs';
import { currentRecord } from './record.mjs';

const keys = (await text(process.stdin)).split('\n').filter(Boolean);
const asked = process.argv[2] || (isCommit('main') ? 'main' : 'HEAD');
if (!isCommit(asked)) {
  console.error(`test: '${asked}' is neither a tier nor a commit`);
  process.exit(1);
}
const base = git('merge-base', 'HEAD', asked);
const changed = [
  ...gitList('diff', '--name-only', '--no-renames', base),
  ...gitList('ls-files', '--others', '--exclude-standard'),
];
const changes = changed.map((file) =>
  isSource(file)
    ? { file, before: textAt(base, file), after: existsSync(file) ? readFileSync(file, 'utf8') : undefined }
    : { file },
);
const tests = keys.map((key) => ({ key, tier: key.split(' ')[0], file: key.split(' ')[1] }));
const record = currentRecord();
const reasonFor = chooser(changes, tests, new Graph([...new Set([...gitList('ls-files'), ...changed])]), record);
const chosen = tests.map((test) => ({ ...test, reason: reasonFor(test) })).filter(({ reason }) => reason);

const MOST_NAMED = 30;

console.error(`== files changed since ${base.slice(0, 10)}: ${changed.length}`);
for (const tier of new Set(tests.map((test) => test.tier))) {
  const own = chosen.filter((test) => test.tier === tier);
  const times = own.map(({ key }) => record.get(key)?.seconds);
  const seconds = Math.round(times.reduce((sum = 0, one = 0) => sum + one, 0) ?? 0);
  const untimed = times.filter((one) => one === undefined).length;
  const cost = own.length > untimed ? `, which took ${seconds} s${untimed > 0 ? ` (${untimed} never timed)` : ''}` : '';
  console.error(`${tier}: ${own.length} of ${tests.filter((test) => test.tier === tier).length} files${cost}`);
  for (const reason of new Set(own.map((test) => test.reason))) {
    const files = own.filter((test) => test.reason === reason).map(({ file }) => file);
    console.error(`  ${reason}:`);
    for (const file of files.slice(0, MOST_NAMED)) console.error(`    ${file}`);
    if (files.length > MOST_NAMED) console.error(`    and ${files.length - MOST_NAMED} more`);
  }
}
for (const { key } of chosen) console.log(key);
