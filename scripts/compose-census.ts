/**
 * Counts how many real Compose projects `skein up` takes unmodified: `npx tsx scripts/compose-census.ts DIRECTORY`.
 *
 * Each subdirectory is a project, set up as its own instructions ask. The script runs a server-side dry run of each
 * against an agent with the fake runtime, and writes the output and the objects to `DIRECTORY/.output`. A failure counts
 * as `refused`. The other verdicts need a reader, who compares that output with the project's file and writes a line
 * into `DIRECTORY/verdicts.tsv`: the name, the verdict, the output's fingerprint as printed here, and the reason. A
 * verdict about another output counts as `unread`, and fails the run.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { startAgents } from '../test/conformance/clusters/agents.js';
import { skein } from '../test/unit/cli/terminal.js';

const READERS_VERDICTS = ['unmodified', 'needs-edits', 'silently-different'];
/** `~` in a project is a path of the machine, wherever the projects are. */
const HOME = '/home/user';

if (process.argv.length !== 3) throw new Error('usage: compose-census.ts DIRECTORY');
const root = resolve(process.argv[2] ?? '');
const names = readdirSync(root, { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && !entry.name.startsWith('.'))
  .map(({ name }) => name);
const file = join(root, 'verdicts.tsv');
const judged = (existsSync(file) ? readFileSync(file, 'utf8') : '').split('\n').map((line) => line.split('\t'));
const counts = new Map([...READERS_VERDICTS, 'refused', 'unread'].map((verdict) => [verdict, 0]));
mkdirSync(join(root, '.output'), { recursive: true });

const cluster = await startAgents(1);
try {
  const options = { env: { KUBECONFIG: cluster.kubeconfigs[0] ?? '' }, homeDir: HOME };
  for (const name of names) {
    process.chdir(join(root, name));
    const { code, out, err } = await skein(['up', '--dry-run=server'], options);
    const objects = (await skein(['up', '--dry-run'], options)).out;
    const text = `${err}${out}`.replaceAll(root, '');
    writeFileSync(join(root, '.output', `${name}.txt`), text);
    writeFileSync(join(root, '.output', `${name}.yaml`), objects);
    const fingerprint = createHash('sha256').update(text).update(objects).digest('hex').slice(0, 10);
    const [, read = '', , reason = ''] = judged.find((row) => row[0] === name && row[2] === fingerprint) ?? [];
    const verdict = code !== 0 ? 'refused' : READERS_VERDICTS.includes(read) ? read : 'unread';
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
    console.log([name, verdict, fingerprint, code === 0 ? reason : text.split('\n')[0]].join('\t'));
  }
} finally {
  await cluster.stop();
}
console.log(`${names.length} projects: ${Array.from(counts, ([verdict, count]) => `${count} ${verdict}`).join(', ')}`);
process.exitCode = counts.get('unread') === 0 ? 0 : 1;
