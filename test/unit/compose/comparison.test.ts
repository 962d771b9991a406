/** What keeps the comparison with Docker Compose complete: see test/e2e/comparison. */
import assert from 'node:assert/strict';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseRegExpLiteral, type AST } from '@eslint-community/regexpp';
import { diskFiles } from '../../../src/cli/compose/project.js';
import { readProject } from '../../../src/compose/read/project.js';
import { Field } from '../../../src/compose/translate/field.js';
import { WITHOUT_EFFECT } from '../../../src/compose/translate/leftovers.js';
import { translate } from '../../../src/compose/translate/translate.js';
import { plain } from '../../../src/compose/read/tree.js';
import { Warnings } from '../../../src/compose/warnings.js';
import { readRecord } from '../../e2e/comparison/compare.js';
import { DIFFERENCES } from '../../e2e/comparison/differences.js';
import { COMPARISON, copyProject, PROJECTS, UNRUNNABLE, variablesOf } from '../../e2e/comparison/projects.js';

const ROOT = join(COMPARISON, '../../..');
/** These numbers may only go down. */
const MOST = { differences: 16, excusedKinds: 58, excusedFacts: 222, keysNotRun: 35 };
/** The reader resolves these before the translation. */
const KEYS_OF_READER = [
  'include',
  'project_directory',
  'extends',
  'service',
  'env_file',
  'label_file',
  'required',
  'format',
  'path',
];

/** The keys of these mappings are the user's own names. */
const NAMED =
  /^(services|volumes|networks|secrets|configs|services\.\*\.(environment|networks|depends_on|ulimits|labels|annotations|sysctls))$/;

const patternOf = (path: readonly (string | number)[]) =>
  path.reduce<string>(
    (parent, key) => `${parent}${parent && '.'}${typeof key === 'number' || NAMED.test(parent) ? '*' : key}`,
    '',
  );

function pathsIn(value: unknown, path: readonly (string | number)[] = []): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, item]) => {
    const below = [...path, Array.isArray(value) ? 0 : key];
    return [patternOf(below), ...pathsIn(item, below)];
  });
}

/** Writes out each choice of a pattern: `a(b|c)` gives `a(b)` and `a(c)`. */
function choicesOf({ alternatives }: { readonly alternatives: readonly AST.Alternative[] }): string[] {
  const ofElement = (element: AST.Element): string[] => {
    if (element.type === 'Quantifier')
      return ofElement(element.element).map((choice) => choice + element.raw.slice(element.element.raw.length));
    const isGroup = element.type === 'CapturingGroup' || element.type === 'Group';
    return isGroup ? choicesOf(element).map((choice) => `(${choice})`) : [element.raw];
  };
  return alternatives.flatMap(({ elements }) =>
    elements.map(ofElement).reduce((heads, tails) => heads.flatMap((head) => tails.map((tail) => head + tail)), ['']),
  );
}

/** The part of a choice that matches a fact's name, with its groups closed. */
function namePatternOf(choice: string): RegExp {
  const [name = ''] = choice.split(': ');
  const unclosed = name.split('(').length - name.split(')').length;
  return new RegExp(`${name}${')'.repeat(unclosed)}$`);
}

/** The keys that a project has, those that the translation looks for, and the warnings. */
async function inspect(name: string) {
  const cwd = await mkdtemp(join(tmpdir(), 'skein-comparison-'));
  const [asked, warnings] = [new Set<string>(), new Warnings()];
  const original = Object.getOwnPropertyDescriptor(Field.prototype, 'get')!;
  try {
    Field.prototype.get = function (this: Field, key: string) {
      asked.add(patternOf([...this.path, key]));
      return original.value.call(this, key);
    };
    await copyProject(name, cwd);
    const env = variablesOf(1, '192.0.2.1', '/srv');
    const project = readProject({ cwd, env, homeDir: '/home/user', profiles: ['debug'] }, diskFiles, warnings.add);
    translate(project, diskFiles, { namespace: name }, warnings.add);
    const text = await readFile(join(cwd, 'compose.yaml'), 'utf8');
    return { name, text, asked, written: pathsIn(plain(project.model)), warnings: warnings.lines().join('\n') };
  } finally {
    Object.defineProperty(Field.prototype, 'get', original);
    await rm(cwd, { recursive: true });
  }
}

describe('the comparison with Docker Compose', () => {
  const projects: Awaited<ReturnType<typeof inspect>>[] = [];
  const withoutEffect = WITHOUT_EFFECT.flatMap(([, prefix, keys]) => keys.split(' ').map((key) => `${prefix}.${key}`));
  const accepted = () => [...new Set([...projects.flatMap(({ asked }) => [...asked]), ...withoutEffect])].sort();
  const missingIn = (some: typeof projects) =>
    accepted().filter((key) => !some.some(({ written }) => written.includes(key)));

  before(async () => {
    for (const name of [...PROJECTS.map((one) => one.name), UNRUNNABLE]) projects.push(await inspect(name));
  });

  it('has every key that skein accepts in a project', () => {
    assert.ok(accepted().length > 200);
    assert.deepEqual(missingIn(projects), []);
    const text = projects.map((one) => one.text).join('\n');
    assert.deepEqual(
      KEYS_OF_READER.filter((key) => !text.includes(`${key}:`)),
      [],
    );
  });

  it('also has the keys that the translation reads only under some condition', async () => {
    const directory = join(ROOT, 'src/compose/translate');
    const sources = await Promise.all(
      (await readdir(directory)).map((file) => readFile(join(directory, file), 'utf8')),
    );
    const named = [...sources.join('').matchAll(/\.get\('([a-z_-]+)'\)/g)].map(([, key = '']) => key);
    const written = new Set(projects.flatMap((one) => one.written).map((path) => path.split('.').at(-1)));
    assert.deepEqual([...new Set(named.filter((key) => !written.has(key)))], []);
  });

  it('runs all but a few of them', () => {
    const notRun = missingIn(projects.filter(({ name }) => name !== UNRUNNABLE));
    assert.ok(notRun.length <= MOST.keysNotRun, `${notRun.length} of ${accepted().length}: ${notRun.join(' ')}`);
  });

  it('names each key without effect in a warning, however many there are', () => {
    const warned = projects.flatMap(({ warnings }) => [...warnings.matchAll(/:\d+: ([\w.[\]]+)/g)]);
    const named = warned.map(([, key = '']) => patternOf(key.replaceAll(/\[\d+\]/g, '.*').split('.')));
    // The group of one text names a key once, wherever else it occurs.
    const last = (key: string) => key.split('.').at(-1);
    assert.deepEqual(
      withoutEffect.filter((key) => !named.some((one) => last(one) === last(key))),
      [],
    );
  });

  it('has the results of Docker Compose for every project', async () => {
    for (const project of PROJECTS) assert.ok(Object.keys(await readRecord(project)).length > 20, project.name);
  });

  it('lists the same differences as the manual, and no more than before', async () => {
    const manual = await readFile(join(ROOT, 'docs/reference/compose.md'), 'utf8');
    const table = /^\| what \| skein \| Docker Compose \|\n.*\n((?:\|.*\n)+)/m.exec(manual)?.[1] ?? '';
    assert.deepEqual(
      [...table.matchAll(/^\| ([^|]+) \|/gm)].map(([, title]) => title),
      DIFFERENCES.map(({ title }) => title),
    );
    assert.ok(DIFFERENCES.length <= MOST.differences);
  });

  // A further choice in a row's pattern raises the first number, and a wider wildcard the second.
  it('excuses no more facts than before, in whichever row', async () => {
    const kinds = DIFFERENCES.flatMap(({ facts }) => choicesOf(parseRegExpLiteral(facts).pattern));
    const patterns = kinds.map(namePatternOf);
    let excusedFacts = 0;
    for (const project of PROJECTS) {
      const names = Object.keys(await readRecord(project)).map((key) => `${project.name} ${key}`);
      excusedFacts += names.filter((name) => patterns.some((pattern) => pattern.test(name))).length;
    }
    assert.deepEqual(
      { excusedKinds: kinds.length, excusedFacts },
      { excusedKinds: MOST.excusedKinds, excusedFacts: MOST.excusedFacts },
      'fix a new difference instead of excusing it; after a fix, lower the numbers in MOST',
    );
  });
});
