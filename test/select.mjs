// Prints the test files of a tier, by selection.txt. Each further argument is a section that must list them, or with `!` must not.
// With SKEIN_TEST_BREADTH=0, the section [breadth] is left out.
//
//   node test/select.mjs TIER|all [[!]SECTION...]
//   node test/select.mjs --titles SECTION          a pattern for the titles of that section
import { readdirSync } from 'node:fs';
import { filesIn, linesOf } from './selection.cjs';

/** These tiers have no folder: they repeat the files of their section. */
const REPEATS = ['containerd', 'engines'];

function filesOf(tier, sections) {
  const isRepeat = REPEATS.includes(tier);
  const folder = isRepeat || tier === 'all' ? '' : `${tier}/`;
  const conditions = [
    ...sections,
    ...(isRepeat ? [tier] : []),
    ...(process.env.SKEIN_TEST_BREADTH === '0' ? ['!breadth'] : []),
  ];
  const filters = conditions.map((section) => {
    const isListed = filesIn(section.replace(/^!/, ''));
    return (file) => isListed(file) !== section.startsWith('!');
  });
  return readdirSync(new URL(`./${folder}`, import.meta.url), { recursive: true, encoding: 'utf8' })
    .map((file) => `test/${folder}${file}`)
    .filter((file) => file.endsWith('.test.ts') && filters.every((accepts) => accepts(file)))
    .toSorted((a, b) => a.localeCompare(b, 'en'));
}

const [first, ...rest] = process.argv.slice(2);
const lines = first === '--titles' ? [linesOf(rest[0]).join('|')] : filesOf(first, rest);
for (const line of lines) process.stdout.write(`${line}\n`);
