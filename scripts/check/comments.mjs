// Comments in src/ fit into 120 columns, and use the field's terms in place of a few that have crept in before.

const MAX_COLUMNS = 120;
/** @type {[RegExp, string][]} */
const TERMS = [
  [/\bunless told(?=[.;,]| \*\/|$)/, 'write "by default"'],
  [/\banew\b/, 'write "again", "recreate" or "restart"'],
  [/\bprocessors?\b/, 'write "CPU"'],
];
/** Tables and diagrams cannot be wrapped, and a directive must stay on one line. */
const UNWRAPPABLE = /^\s*(?:\*|\/\/) (?:\||\s{2})|\S {2,}\S|regex-exempt:|oxlint-disable/;

/** Returns what is wrong with the comments of one source text. */
export function commentProblems(file, text) {
  return text.split('\n').flatMap((line, i) => {
    if (!/^\s*(?:\/\*\*|\* |\/\/)/.test(line)) return [];
    const advice = TERMS.filter(([term]) => term.test(line)).map(([, instead]) => instead);
    if ([...line].length > MAX_COLUMNS && !UNWRAPPABLE.test(line)) advice.push(`wrap it at ${MAX_COLUMNS} columns`);
    return advice.map((one) => `${file}:${i + 1}: ${one}`);
  });
}
