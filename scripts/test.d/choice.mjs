// Decides which tests a change can break.
import { concernOf, editOf } from './edits.mjs';
import { BUILD, isSource, pathsIn } from './graph.mjs';

/** Every test runs through these. */
const RUNNER = ['.mocharc.json', 'scripts/test', 'scripts/setup'];
/** Source reads these by computed paths. */
const READ_BY_SOURCE = /^(src|native)\//;
const IS_MODULE = /^(src|test)\/.*\.tsx?$/;
const IS_PAGE = /\.md$/;

/** The files that a test searches, as one that checks all links does. It does not run them. */
function scans(text, file) {
  if (IS_PAGE.test(file) && /\.md\b/.test(text)) return true;
  return /readdir/.test(text) && text.includes('recursive: true') && text.includes(`'${file.split('/')[0]}'`);
}

/**
 * Returns a function from a test to the reason to run it, or undefined. A change has a `file` and its text `before` and `after`; a test
 * has a `file`, and a `key` into the record.
 */
export function chooser(changes, tests, graph, record) {
  const reached = new Map(tests.map(({ file }) => [file, graph.reach([file])]));
  const named = RUNNER.flatMap((file) => pathsIn(graph.textOf(file))).filter((path) => /^test\/[^/]+\.\w+$/.test(path));
  const runner = new Set([
    ...RUNNER,
    ...named,
    'test/sources.mjs',
    'test/property-seed.mjs',
    'test/selection.cjs',
    'test/selection.txt',
  ]);
  const isNamed = (file) => [...reached.values()].some((files) => files.has(file));
  const isKnown = (file) =>
    IS_MODULE.test(file) ||
    IS_PAGE.test(file) ||
    file === 'test/record.json' ||
    (isNamed(file) && !READ_BY_SOURCE.test(file));
  const common = changes.find(({ file }) => runner.has(file));
  if (common) return () => `every test runs through ${common.file}`;
  const unknown = changes.find(({ file }) => !isKnown(file));
  if (unknown) return () => `it is unknown what depends on ${unknown.file}`;

  const runs = [...record.values()].flatMap(({ ran }) => (ran ? [ran] : []));
  const effective = changes.flatMap(({ file, before, after }) => {
    if (!isSource(file)) return [{ file, concerns: () => `runs a build that contains ${file}` }];
    const edit = editOf(file, before, after);
    return edit ? [{ file, concerns: concernOf(file, edit, graph, runs) }] : [];
  });
  const built = effective.filter(({ file }) => BUILD.test(file));

  return ({ file: test, key }) => {
    const files = reached.get(test) ?? new Set();
    const direct = effective.find(({ file }) => files.has(file));
    if (direct) return direct.file === test ? 'has changed' : `depends on ${direct.file}`;
    const scanned = changes.find(({ file }) => scans(graph.textOf(test), file));
    if (scanned) return `searches ${scanned.file}`;
    if (built.length === 0 || !graph.runsBuild(files)) return undefined;
    const ran = record.get(key)?.ran;
    if (!ran) return 'runs a build, and nothing is recorded of what it executes';
    return built.map(({ concerns }) => concerns(ran)).find(Boolean);
  };
}
