#!/usr/bin/env node
/** Looks at Node.js first: an old one cannot even link what the program imports. Must import nothing itself. */
if (Number.parseInt(process.versions.node) < 26) {
  process.stderr.write(`error: skein needs Node.js 26 or later; ${process.execPath} is ${process.version}\n`);
  process.exit(1);
}
// This runs before anything else allocates memory. The agent does the same if its configuration file makes it a
// witness.
if (process.argv.includes('--witness')) {
  const { restartFrugal, saveMemory } = await import('../platform/host/frugal-memory.js');
  restartFrugal();
  saveMemory();
}
const { startEveryday } = await import('./everyday.js');
if (!startEveryday(process.argv.slice(2))) await import('./start.js');
export {};
