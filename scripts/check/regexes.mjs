/**
 * Every regular expression in src/ runs in linear time, and is made of constant text. Patterns that users write go through
 * src/api/patterns.ts (RE2). Where the input is bounded or never comes from a user, a comment on the same line or the line above
 * exempts the pattern: `// regex-exempt: <why>`.
 */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { parse, tokTypes } from 'acorn';
import { transformSync } from 'esbuild';
import { complexityOf } from './regex-complexity.mjs';

const EXEMPT = /regex-exempt: \S/;
/** Only files that match are parsed: a slash where a literal can start, then a quantifier and another slash on the same line. */
const MAY_HAVE_PATTERN = /RegExp\(|[\s([!]\/(?![/*])[^\n*+}]*[*+}].*\//;

function* nodesOf(root) {
  const pending = [root];
  for (let node = pending.pop(); node; node = pending.pop()) {
    if (node.type) yield node;
    for (const key in node) if (typeof node[key] === 'object' && node[key] !== null) pending.push(node[key]);
  }
}

/** The value of a string expression made of literals and the file's top-level constants; undefined for any other. */
function constantOf(node, constants) {
  const joined = (parts) => (parts.includes(undefined) ? undefined : parts.join(''));
  const template = ({ quasis, expressions }, form) =>
    joined(
      quasis.flatMap(({ value }, i) => [value[form], expressions[i] ? constantOf(expressions[i], constants) : '']),
    );
  switch (node?.type) {
    case 'Literal':
      return node.regex?.pattern ?? String(node.value);
    case 'Identifier':
      return constantOf(constants.get(node.name), constants);
    case 'TemplateLiteral':
      return template(node, 'cooked');
    case 'TaggedTemplateExpression':
      return node.tag.property?.name === 'raw' ? template(node.quasi, 'raw') : undefined;
    case 'BinaryExpression':
      return joined([constantOf(node.left, constants), constantOf(node.right, constants)]);
    case 'MemberExpression':
      return node.property.name === 'source' ? constantOf(node.object, constants) : undefined;
    default:
      return undefined;
  }
}

const ADVICE = 'anchor it, make its repetitions exclude each other, or use string methods';

/**
 * What is wrong with the regular expressions of one source text, as `{ line, text, problem }`.
 * @param {string} source
 * @param {import('esbuild').Loader} loader
 */
export function regexProblems(source, loader = 'ts') {
  if (!MAY_HAVE_PATTERN.test(source)) return [];
  const { code } = transformSync(source, { loader, charset: 'utf8', tsconfigRaw: {} });
  const literals = [];
  const onToken = (token) =>
    token.type === tokTypes.regexp && literals.push({ regex: token.value, start: token.start, end: token.end });
  const program = parse(code, { ecmaVersion: 'latest', sourceType: 'module', onToken });
  const constants = new Map(
    program.body
      .map((statement) => (statement.type === 'ExportNamedDeclaration' ? statement.declaration : statement))
      .flatMap((node) => (node?.type === 'VariableDeclaration' && node.kind === 'const' ? node.declarations : []))
      .flatMap(({ id, init }) => (id.type === 'Identifier' ? [[id.name, init]] : [])),
  );
  const lines = source.split('\n');
  const cursors = new Map();
  /** Removing the types moves the lines, but keeps the order: the n-th occurrence of a text is still the n-th. */
  const nextLineWith = (text) => {
    const found = source.indexOf(text, (cursors.get(text) ?? -1) + 1);
    cursors.set(text, found);
    return source.slice(0, Math.max(0, found)).split('\n').length;
  };
  const calls = code.includes('RegExp(') ? [...nodesOf(program)].filter(({ callee }) => callee?.name === 'RegExp') : [];
  return [...literals, ...calls]
    .sort((a, b) => a.start - b.start)
    .flatMap((node) => {
      const text = code.slice(node.start, node.end);
      const line = nextLineWith(node.regex ? text : 'RegExp(');
      if (lines.slice(Math.max(0, line - 2), line).some((text) => EXEMPT.test(text))) return [];
      const [pattern, ...flags] = node.regex
        ? [node.regex.pattern, node.regex.flags]
        : node.arguments.map((argument) => constantOf(argument, constants));
      if (pattern === undefined || flags.includes(undefined))
        return [{ line, text, problem: 'is not constant: use a literal, or compilePattern of src/api/patterns.ts' }];
      const complexity = complexityOf(new RegExp(pattern, ...flags));
      return complexity === 'linear' ? [] : [{ line, text, problem: `takes ${complexity} time: ${ADVICE}` }];
    });
}

const own = (name) => readFileSync(new URL(name, import.meta.url), 'utf8');
const CACHE = 'node_modules/.cache/linear-regexes.txt';

/** The problems of these files, one a line. Contents that passed this version of the check before are skipped. */
export function checkRegexes(files) {
  const version = hash('sha256', own('regexes.mjs') + own('regex-complexity.mjs'));
  const passedBefore = new Set(existsSync(CACHE) ? readFileSync(CACHE, 'utf8').split('\n') : []);
  const passed = [];
  const problems = files.flatMap((file) => {
    const source = readFileSync(file, 'utf8');
    const key = hash('sha256', version + source);
    const found = (passedBefore.has(key) ? [] : regexProblems(source, file.endsWith('.tsx') ? 'tsx' : 'ts')).map(
      ({ line, text, problem }) => `${file}:${line}: ${text} ${problem} (or say why not: // regex-exempt: …)`,
    );
    if (found.length === 0) passed.push(key);
    return found;
  });
  mkdirSync(dirname(CACHE), { recursive: true });
  writeFileSync(CACHE, passed.join('\n'));
  return problems;
}
