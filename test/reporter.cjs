/**
 * Mocha's spec reporter, which also lists each file's duration, and the skipped tests that allowed-skips.txt does not allow.
 * scripts/test fails on those.
 */
const { readFileSync } = require('node:fs');
const path = require('node:path');
const { reporters } = require('mocha');

function titlesIn(file) {
  const patterns = readFileSync(path.join(__dirname, file), 'utf8')
    .split('\n')
    .filter((line) => line.trim() !== '' && !line.startsWith('#'))
    .map((line) => new RegExp(line));
  return (title) => patterns.some((pattern) => pattern.test(title));
}

const isAllowed = titlesIn('allowed-skips.txt');
const isNotSelected = titlesIn('not-selected.txt');

/** A parallel run reports a file after it has ended, so this adds up its tests and hooks instead of reading the clock. */
function timeFiles(runner) {
  const totals = new Map();
  const add = ({ file, duration }) => file && totals.set(file, (totals.get(file) ?? 0) + (duration ?? 0));
  runner.on('test end', add).on('hook end', add);
  return () =>
    [...totals]
      .filter(([, ms]) => ms >= 500)
      .sort(([, a], [, b]) => b - a)
      .map(([file, ms]) => `  took ${(ms / 1000).toFixed(1).padStart(6)} s  ${path.relative('', file)}\n`)
      .join('');
}

module.exports = class extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const durations = timeFiles(runner);
    const unexpected = [];
    let notSelected = 0;
    runner.on('pending', (test) => {
      const title = test.fullTitle();
      if (isNotSelected(title)) notSelected++;
      else if (!isAllowed(title)) unexpected.push(title);
    });
    runner.once('end', () => {
      process.stdout.write(durations());
      for (const title of unexpected) process.stdout.write(`  skipped, but not in test/allowed-skips.txt: ${title}\n`);
      if (notSelected > 0) process.stdout.write(`  ${notSelected} not selected\n`);
      process.stdout.write(`  ${unexpected.length} unexpected skips\n`);
    });
  }
};
