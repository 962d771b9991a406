// Finds the files on which a step's verdict depends: those that the release is built from, those that the step's code names, and
// whatever these import or name in turn. It reads text and runs nothing. A folder, a pattern or a computed path stands for every
// file that begins like it, so a doubt makes a step run again.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const BUILD =
  /^((src|native|config|packaging|scripts\/release\.d)\/|scripts\/(release|build-ui\.mjs)$|(package|tsconfig)[^/]*\.json$)/;
/** A step depends only on its own functions in this file. */
const DRIVER = 'scripts/release-check';
const IS_CODE = /\.([cm]?js|tsx?|sh)$|\/[^./]+$/;
const COMMENT_LINE = /^\s*(# |\/\/|\/\*|\* )/;
/** The end of a host name, as in `shop.test/`, is not a folder. */
const PATH_FROM_ROOT = /(?<!\w\.)\b(?:test|scripts|docs)\/[\w./-]*/g;
const RELATIVE_PATH = /(?<=['"`])\.\.?\/[\w./-]*|(?<=new URL\(['`])[\w.][\w./-]*/g;

/** The function of a step and all that it calls, from the output of bash's `declare -f`. */
export function codeOf(step, declarations) {
  const bodies = new Map(declarations.split(/^(?=[\w-]+ \(\) $)/m).map((text) => [text.split(' ', 1)[0], text.trim()]));
  if (!bodies.has(`step_${step}`)) throw new Error(`there is no function step_${step}`);
  const called = new Set([`step_${step}`]);
  for (const name of called)
    for (const word of bodies.get(name).split(/[^\w-]+/)) if (bodies.has(word)) called.add(word);
  return [...called].map((name) => bodies.get(name)).join('\n');
}

function pathsNamedBy(file) {
  if (!IS_CODE.test(file) || !existsSync(file)) return [];
  const lines = readFileSync(file, 'utf8').split('\n');
  const text = lines.filter((line) => !COMMENT_LINE.test(line)).join('\n');
  const relative = (text.match(RELATIVE_PATH) ?? []).map((path) => join(dirname(file), path));
  if (/import\.meta\.dirname|__dirname/.test(text)) relative.push(`${dirname(file)}/`);
  // The parts of the script NAME are in NAME.d.
  return [...(text.match(PATH_FROM_ROOT) ?? []), ...relative, `${file}.d/`];
}

/** Returns a function from a step's code to its inputs among `files`. */
export function inputFinder(files) {
  const known = new Set(files);
  const resolve = (path) => {
    const exact = [path, path.replace(/\.js$/, '.ts')].find((name) => known.has(name));
    const found = exact ? [exact] : files.filter((file) => file.startsWith(path));
    return found.filter((file) => file !== DRIVER && !BUILD.test(file));
  };
  const named = new Map();
  return (code) => {
    const mocha = code.includes('mocha') && known.has('.mocharc.json') ? readFileSync('.mocharc.json', 'utf8') : '';
    const own = new Set((`${code} ${mocha}`.match(PATH_FROM_ROOT) ?? []).flatMap(resolve));
    if (mocha) own.add('.mocharc.json');
    for (const file of own) {
      if (!named.has(file)) named.set(file, pathsNamedBy(file).flatMap(resolve));
      for (const next of named.get(file)) own.add(next);
    }
    return files.filter((file) => BUILD.test(file) || own.has(file));
  };
}
