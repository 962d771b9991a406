/** Reads the sections of selection.txt. */
const { existsSync, readFileSync } = require('node:fs');
const path = require('node:path');

function linesOf(section) {
  const lines = readFileSync(path.join(__dirname, 'selection.txt'), 'utf8').split('\n');
  const start = lines.indexOf(`[${section}]`);
  if (start < 0) throw new Error(`test/selection.txt has no section [${section}]`);
  const end = lines.findIndex((line, at) => at > start && /^\[[a-z ]+\]$/.test(line));
  return lines
    .slice(start + 1, end < 0 ? undefined : end)
    .filter((line) => line.trim() !== '' && !line.startsWith('#'));
}

/** Returns whether a section lists a file, which is named from the root of the checkout. */
function filesIn(section) {
  const rules = linesOf(section).map((line) => ({ start: line.replace(/^!/, ''), isListed: !line.startsWith('!') }));
  const stale = rules.find(({ start }) => !existsSync(path.join(__dirname, start)));
  if (stale) throw new Error(`test/selection.txt lists ${stale.start}, which does not exist`);
  return (file) => rules.findLast(({ start }) => file.startsWith(`test/${start}`))?.isListed ?? false;
}

function titlesIn(section) {
  const patterns = linesOf(section).map((line) => new RegExp(line));
  return (title) => patterns.some((pattern) => pattern.test(title));
}

module.exports = { linesOf, filesIn, titlesIn };
