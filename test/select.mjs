// Prints the test files of a tier: all of them, those that portable.txt lists, or the rest.
//
//   node test/select.mjs TIER [portable|rest]
import { existsSync, readdirSync, readFileSync } from 'node:fs';

const [tier, part] = process.argv.slice(2);
const here = (path) => new URL(path, import.meta.url);

const rules = readFileSync(here('portable.txt'), 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'))
  .map((line) => ({ path: line.replace(/^!/, ''), part: line.startsWith('!') ? 'rest' : 'portable' }));
const stale = rules.find(({ path }) => !existsSync(here(path)));
if (stale) throw new Error(`test/portable.txt lists ${stale.path}, which does not exist`);

const partOf = (file) => rules.findLast(({ path }) => file.startsWith(path))?.part ?? 'rest';
const files = readdirSync(here(tier), { recursive: true, encoding: 'utf8' })
  .map((file) => `${tier}/${file}`)
  .filter((file) => file.endsWith('.test.ts') && (!part || partOf(file) === part))
  .toSorted((a, b) => a.localeCompare(b, 'en'));
for (const file of files) process.stdout.write(`test/${file}\n`);
