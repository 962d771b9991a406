/** Runs in the mutated copy. Prints the first history that reports the expected problem, or exits with 1. */
import { runDataHistory } from '../../test/simulation/data/history.js';
import { MUTATIONS } from '../../test/simulation/data/mutations.js';

const MAX_HISTORIES = 200;
const first = Number(process.env['FIRST'] ?? 1);
const expected = MUTATIONS[process.argv[2] ?? '']?.expected;

process.exitCode = 1;
for (let seed = first; seed < first + MAX_HISTORIES; seed++) {
  const problem = (await runDataHistory(seed)).problems.find((text) => expected?.test(text));
  if (problem === undefined) continue;
  console.log(JSON.stringify({ seed, problem }));
  process.exitCode = 0;
  break;
}
