// Loads all that a bundle imports lazily, and prints what fails. A name can be missing there alone: in a bundle, `import()`
// of a CommonJS package has only a default export.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

const bundle = resolve(process.argv[2] ?? '');
/** These run a command or a thread as soon as they are loaded. */
const STARTS = /\/start-\w{8}\.js$/;

/**
 * The names in `{a, b: c} = await import(…)`, `(await import(…)).a` and `import(…).then(({a}) => …)`.
 * @param {string} before
 * @param {string} after
 */
function namesAround(before, after) {
  const list = /\{([\w$:,]+)\}=await $/.exec(before)?.[1] ?? /^\.then\(\(\{([\w$:,]+)\}/.exec(after)?.[1];
  const one = before.endsWith('(await ') ? /^\)\.([\w$]+)/.exec(after)?.[1] : undefined;
  return (list ?? one)?.split(',').map((part) => part.split(':')[0] ?? '') ?? [];
}

const [loaded, faults] = [new Set(), []];
let names = 0;
for (const file of globSync(join(bundle, '**/*.js')).filter((one) => !one.startsWith(join(bundle, 'ui/')))) {
  const text = readFileSync(file, 'utf8');
  for (const { 0: call, 1: name = '', index } of text.matchAll(/\bimport\("(\.[^"]+)"\)/g)) {
    const path = join(dirname(file), name);
    if (STARTS.test(path)) continue;
    try {
      const exports = await import(path);
      const [before, after] = [
        text.slice(Math.max(0, index - 400), index),
        text.slice(index + call.length, index + 400),
      ];
      const taken = namesAround(before, after);
      const isWrapped = Object.keys(exports).join() === 'default';
      // Where the names are taken later, only a default export is suspect.
      if (isWrapped && taken.length === 0 && before.endsWith('=await '))
        faults.push(`${file}: ${name} has only a default export`);
      for (const one of taken) if (exports[one] === undefined) faults.push(`${file}: ${name} has no ${one}`);
      names += taken.length;
      loaded.add(path);
    } catch (error) {
      faults.push(`${file}: ${name}: ${String(error)}`);
    }
  }
}
process.stdout.write(JSON.stringify({ loaded: loaded.size, names, faults }), () => process.exit(0));
