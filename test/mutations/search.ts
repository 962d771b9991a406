/** Runs in the mutated copy. Prints the first history that reports the expected problem, or exits with 1. */
import { runDataHistory, runWorkerHistory } from '../simulation/data/history.js';
import { MUTATIONS } from '../simulation/data/mutations.js';

const MAX_HISTORIES = 200;
const foundBy = MUTATIONS[process.argv[2] ?? '']?.foundBy;
if (!foundBy || !('seed' in foundBy)) throw new Error('no history is to find this mutation');
const first = Number(process.env['FIRST'] ?? foundBy.seed);
const run = foundBy.hasWorkers ? runWorkerHistory : runDataHistory;

process.exitCode = 1;
for (let seed = first; seed < first + MAX_HISTORIES; seed++) {
  const problem = (await run(seed)).problems.find((text) => foundBy.problem.test(text));
  if (problem === undefined) continue;
  console.log(JSON.stringify({ seed, problem }));
  process.exitCode = 0;
  break;
}
