/** Mocha's spec reporter, which also lists the skipped tests that allowed-skips.txt does not allow. scripts/test fails on them. */
const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { reporters } = require('mocha');

const allowed = readFileSync(join(__dirname, 'allowed-skips.txt'), 'utf8')
  .split('\n')
  .filter((line) => line.trim() !== '' && !line.startsWith('#'))
  .map((line) => new RegExp(line));

module.exports = class extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const unexpected = [];
    runner.on('pending', (test) => {
      const title = test.fullTitle();
      if (!allowed.some((pattern) => pattern.test(title))) unexpected.push(title);
    });
    runner.once('end', () => {
      for (const title of unexpected) process.stdout.write(`  skipped, but not in test/allowed-skips.txt: ${title}\n`);
      process.stdout.write(`  ${unexpected.length} unexpected skips\n`);
    });
  }
};
