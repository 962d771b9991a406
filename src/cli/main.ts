#!/usr/bin/env node
/** Looks at Node.js first: an old one cannot even link what the program imports. Must import nothing itself. */
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  process.stderr.write(`error: skein needs Node.js 20.19 or later; ${process.execPath} is ${process.version}\n`);
  process.exit(1);
}
// This runs before anything else allocates memory. The agent does the same if its configuration file makes it a
// witness.
if (process.argv.includes('--witness')) {
  const { restartFrugal, saveMemory } = await import('../platform/host/frugal-memory.js');
  restartFrugal();
  saveMemory();
}
await import('./start.js');
export {};
