// What an edit of a source file has changed, and whether a recorded run has executed any of that.
import { existsSync, readFileSync } from 'node:fs';
import { parse } from 'acorn';
import { transformSync } from 'esbuild';

/** A function's name as the source and V8 agree on it: V8 says `get size`, and the bundler makes `plan2` and `_Store`. */
export const plainName = (name) =>
  name
    .replace(/^[gs]et /, '')
    .replace(/^[_#]+/, '')
    .replace(/\d+$/, '');

const isFunction = (node) => /^(FunctionDeclaration|(Arrow)?FunctionExpression)$/.test(node?.type ?? '');

/**
 * Splits a module into its declarations, without types and comments. `runsAs` is the name of a function, which has no effect until it
 * is called. `isValue` marks anything else that other modules can read.
 */
function partsOf(file, source) {
  const { code } = transformSync(source, {
    loader: file.endsWith('x') ? 'tsx' : 'ts',
    minifyWhitespace: true,
    legalComments: 'none',
    tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: true } },
  });
  const parts = new Map();
  const textOf = (node) => (node ? code.slice(node.start, node.end) : '');
  const add = (key, text, traits = {}) => parts.set(key, { text: (parts.get(key)?.text ?? '') + text, ...traits });

  function addClass({ id, superClass, body }) {
    add(`class ${id.name}`, textOf(superClass), { isValue: superClass !== null });
    add(`fields of ${id.name}`, '');
    add(`statics of ${id.name}`, '');
    for (const member of body.body) {
      if (member.type === 'MethodDefinition' && !member.computed) {
        const name = member.kind === 'constructor' ? id.name : textOf(member.key);
        add(`${id.name}.${name}`, textOf(member), { runsAs: plainName(name), isMethod: true });
      } else if (member.static || member.type === 'StaticBlock')
        add(`statics of ${id.name}`, textOf(member), { isValue: true });
      else add(`fields of ${id.name}`, textOf(member));
    }
  }

  // Statements that declare nothing count as one part, so that adding one is a change.
  add('statements', '');
  for (const statement of /** @type {any[]} */ (parse(code, { ecmaVersion: 'latest', sourceType: 'module' }).body)) {
    const isExported = statement.type.startsWith('Export');
    const node = statement.declaration ?? statement;
    if (node.type === 'ImportDeclaration' && node.specifiers.length > 0)
      for (const one of node.specifiers) add(one.local.name, `${textOf(one)} from ${node.source.value}`);
    else if (node.type === 'ClassDeclaration' && node.id) addClass(node);
    else if (isFunction(node) && node.id) add(node.id.name, textOf(node), { runsAs: plainName(node.id.name) });
    else if (node.type === 'VariableDeclaration')
      for (const one of node.declarations)
        add(
          textOf(one.id),
          textOf(one),
          isFunction(one.init) ? { runsAs: plainName(textOf(one.id)) } : { isValue: isExported },
        );
    else add('statements', textOf(node), { isValue: isExported || parts.get('statements').isValue });
  }
  return parts;
}

const hasValues = (parts) => [...parts.values()].some(({ isValue }) => isValue);

/**
 * `functions` are the functions that differ. `isWhole` says that something else does, such as a constant, and `spreads` that importers
 * may see that without calling a function of the file. Undefined if only types and comments differ.
 */
export function editOf(file, before, after) {
  if (before === undefined || after === undefined) return { functions: [], isWhole: true, spreads: true };
  let old, now;
  try {
    old = partsOf(file, before);
    now = partsOf(file, after);
  } catch {
    // The compiler will report the syntax error.
    return { functions: [], isWhole: true, spreads: true };
  }
  const keys = [...new Set([...old.keys(), ...now.keys()])];
  if (JSON.stringify([...old]) === JSON.stringify([...now])) return undefined;
  // A declaration that comes or goes matters only through those that use it, and they differ too. A method may override another.
  const differing = keys
    .map((key) => [old.get(key), now.get(key)])
    .filter(([one, other]) => (one && other ? one.text !== other.text : (one ?? other).isMethod));
  const parts = differing.flat().filter(Boolean);
  const isWhole = parts.some(({ runsAs }) => runsAs === undefined);
  const functions = [...new Set(parts.flatMap(({ runsAs }) => runsAs ?? []))];
  return { functions, isWhole, spreads: isWhole && (hasValues(old) || hasValues(now)) };
}

/** The file, its importers, and theirs as far as values may be passed on. */
function readersOf(file, graph) {
  const readers = new Set([file]);
  for (const one of readers) {
    const passesOn = one === file || (existsSync(one) && hasValues(partsOf(one, readFileSync(one, 'utf8'))));
    if (passesOn) for (const importer of graph.importersOf(one)) readers.add(importer);
  }
  return [...readers];
}

/**
 * Returns a function that says why an edit concerns a run, or undefined if it does not. A run is a map from files to the names of the
 * functions that it executed, and `runs` are all that were recorded.
 */
export function concernOf(file, edit, graph, runs) {
  const readers = edit.spreads ? readersOf(file, graph) : [];
  // A function that no run has executed may be new, or have another name in the bundle.
  const isKnown = (name) => runs.some((run) => run.get(file)?.has(name));
  const isWhole = edit.isWhole || !edit.functions.every(isKnown);
  return (run) => {
    const name = edit.functions.find((one) => run.get(file)?.has(one));
    if (name !== undefined) return `ran ${name} of ${file}`;
    if (isWhole && run.has(file)) return `ran ${file}`;
    return readers.some((reader) => run.has(reader)) ? `ran an importer of ${file}` : undefined;
  };
}
