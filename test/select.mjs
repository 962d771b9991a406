// Prints the test files of a tier: all of them, those that portable.txt lists, or the rest. With SKEIN_TEST_BREADTH=0, it leaves out
// those in breadth.txt.
//
//   node test/select.mjs TIER [portable|rest]
import { existsSync, readdirSync, readFileSync } from 'node:fs';

const [tier, part] = process.argv.slice(2);
const here = (path) => new URL(path, import.meta.url);

function linesOf(list) {
  const lines = readFileSync(here(list), 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));
  const stale = lines.find((line) => !existsSync(here(line.replace(/^!/, ''))));
  if (stale) throw new Error(`test/${list} lists ${stale}, which does not exist`);
  return lines;
}

const rules = linesOf('portable.txt').map((line) => ({
  path: line.replace(/^!/, ''),
  part: line.startsWith('!') ? 'rest' : 'portable',
}));
const leftOut = process.env.SKEIN_TEST_BREADTH === '0' ? linesOf('breadth.txt') : [];

const partOf = (file) => rules.findLast(({ path }) => file.startsWith(path))?.part ?? 'rest';
const files = readdirSync(here(tier), { recursive: true, encoding: 'utf8' })
  .map((file) => `${tier}/${file}`)
  .filter((file) => file.endsWith('.test.ts') && !leftOut.includes(file) && (!part || partOf(file) === part))
  .toSorted((a, b) => a.localeCompare(b, 'en'));
for (const file of files) process.stdout.write(`test/${file}\n`);
