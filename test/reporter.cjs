/** Mocha's spec reporter, which also lists the skipped tests that allowed-skips.txt does not allow. scripts/test fails on them. */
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

module.exports = class extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const unexpected = [];
    let notSelected = 0;
    runner.on('pending', (test) => {
      const title = test.fullTitle();
      if (isNotSelected(title)) notSelected++;
      else if (!isAllowed(title)) unexpected.push(title);
    });
    runner.once('end', () => {
      for (const title of unexpected) process.stdout.write(`  skipped, but not in test/allowed-skips.txt: ${title}\n`);
      if (notSelected > 0) process.stdout.write(`  ${notSelected} not selected\n`);
      process.stdout.write(`  ${unexpected.length} unexpected skips\n`);
    });
  }
};
