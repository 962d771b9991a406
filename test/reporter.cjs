/**
 * Mocha's spec reporter, which also lists each file's duration, and the skipped tests that selection.txt does not allow.
 * scripts/test fails on those. If SKEIN_TEST_NOTES names a folder, each file's duration and outcome are left there.
 */
const { appendFileSync } = require('node:fs');
const path = require('node:path');
const { reporters } = require('mocha');
const { titlesIn } = require('./selection.cjs');

/** Some tests change the working directory. */
const ROOT = path.dirname(__dirname);
const isAllowed = titlesIn('allowed skips');
const isNotSelected = titlesIn('not selected');

/** A parallel run reports a file after it has ended, so this adds up its tests and hooks instead of reading the clock. */
function watchFiles(runner) {
  const files = new Map();
  const of = ({ file }) => {
    const name = file ? path.relative(ROOT, file) : '';
    if (!files.has(name)) files.set(name, { file: name, ms: 0, isComplete: true });
    return files.get(name);
  };
  const add = (runnable) => (of(runnable).ms += runnable.duration ?? 0);
  runner.on('test end', add).on('hook end', add);
  runner.on('fail', (runnable) => (of(runnable).isComplete = false));
  runner.on('pending', (test) => {
    if (!isNotSelected(test.fullTitle()) && !isAllowed(test.fullTitle())) of(test).isComplete = false;
  });
  return () => [...files.values()].filter(({ file }) => file !== '');
}

const durationsOf = (files) =>
  files
    .filter(({ ms }) => ms >= 500)
    .sort((a, b) => b.ms - a.ms)
    .map(({ file, ms }) => `  took ${(ms / 1000).toFixed(1).padStart(6)} s  ${file}\n`)
    .join('');

module.exports = class extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const files = watchFiles(runner);
    const unexpected = [];
    let notSelected = 0;
    runner.on('pending', (test) => {
      const title = test.fullTitle();
      if (isNotSelected(title)) notSelected++;
      else if (!isAllowed(title)) unexpected.push(title);
    });
    runner.once('end', () => {
      process.stdout.write(durationsOf(files()));
      const notes = process.env.SKEIN_TEST_NOTES;
      if (notes)
        appendFileSync(
          path.join(notes, 'files'),
          files()
            .map((one) => `${JSON.stringify(one)}\n`)
            .join(''),
        );
      for (const title of unexpected)
        process.stdout.write(`  skipped, but not allowed in test/selection.txt: ${title}\n`);
      if (notSelected > 0) process.stdout.write(`  ${notSelected} not selected\n`);
      process.stdout.write(`  ${unexpected.length} unexpected skips\n`);
    });
  }
};
