/**
 * The Compose reader against Docker Compose itself, which `DOCKER_COMPOSE` names: on the samples of the unit tests, and on generated
 * projects. `SKEIN_RECORD=1` writes its answers for the samples to test/unit/compose/answers.json.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { ComposeError } from '../../src/compose/problems.js';
import { comparable, DIRECTORY, ownAnswer, type Json, type Sample } from '../unit/compose/project.js';
import { DIFFERENCES, SAMPLES } from '../unit/compose/samples.js';

const PROGRAM = process.env['DOCKER_COMPOSE'] ?? 'docker-compose';
const ANSWERS = new URL('../unit/compose/answers.json', import.meta.url);
const RUNS = Number(process.env['SKEIN_COMPOSE_RUNS'] ?? 300);

function oracle({ files, env, paths = [], envFiles = [], profiles = [] }: Sample): Json {
  const root = mkdtempSync(join(tmpdir(), 'skein-compose-'));
  try {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(root, DIRECTORY, path)), { recursive: true });
      writeFileSync(join(root, DIRECTORY, path), content);
    }
    const flags = [
      ...paths.map((one) => `--file=${one}`),
      ...envFiles.map((one) => `--env-file=${one}`),
      ...profiles.map((one) => `--profile=${one}`),
    ];
    const options = { cwd: join(root, DIRECTORY), env: { HOME: '/home/user', ...env }, encoding: 'utf8' } as const;
    const { status, stdout, stderr, error } = spawnSync(PROGRAM, [...flags, 'config', '--format=json'], options);
    if (error) throw error;
    if (status !== 0) return { refused: stderr };
    // Its output is a Compose file again, so dollar signs are doubled.
    return comparable(JSON.parse(stdout.replaceAll(root, '').replaceAll('$$', '$')));
  } finally {
    rmSync(root, { recursive: true });
  }
}

/** Whatever Docker Compose accepts must mean the same here. */
function agrees(sample: Sample): void {
  const expected = oracle(sample);
  fc.pre(expected.refused === undefined);
  assert.deepEqual(ownAnswer(sample), expected);
}

const some = <T>(...choices: T[]) => fc.constantFrom(...choices);
const joined = (...parts: string[]) => fc.array(some(...parts), { maxLength: 7 }).map((list) => list.join(''));
const list = (...choices: string[]) => fc.uniqueArray(some(...choices), { minLength: 1, maxLength: 3 });
const ENV = { SET: 'value', EMPTY: '' };

const WORD_PARTS = ['a', '1', ' ', ' ', '""', "'c d'", '"e f"', '\\ ', '\\"', '\\n', '"\\t"', ';', '2>', '#', '\n'];
const SUBSTITUTIONS = ['`g h`', '`g "h;" \\i`', '$$(i j)', '$$(i "j;" \\k `l`)', '$$'];

const variable = fc.letrec<{ text: string }>((tie) => ({
  text: fc
    .array(
      fc.oneof(
        { maxDepth: 3 },
        some('a', ' ', '-', ':', '$$', '$SET', '$UNSET', '${EMPTY}', '$(x)', '{b}'),
        fc
          .tuple(some('SET', 'EMPTY', 'UNSET'), some('-', ':-', '+', ':+', '?', ':?'), tie('text'))
          .map(([name, operator, operand]) => `\${${name}${operator}${operand}}`),
      ),
      { maxLength: 3 },
    )
    .map((parts) => parts.join('')),
})).text;

/** No list names a label or a mount twice: see DIFFERENCES. */
const service = fc.record(
  {
    command: some<Json>('a b', ['c'], null),
    user: some('a', 'b'),
    environment: fc.oneof(
      list('A=1', 'B=2', 'SET', 'UNSET', 'C='),
      fc.dictionary(some('A', 'B', 'SET'), some<Json>('x', 1, null)),
    ),
    labels: fc.oneof(list('a=1', 'b=2', 'c'), list('a', 'b'), fc.dictionary(some('a', 'b'), some('x', 'y'))),
    ports: list('80', '80:80', '81:80', '80:80/udp', '127.0.0.1:80:80', '90-91:90-91'),
    volumes: list('./a:/a', './b:/a:ro', 'data:/b', '/c', '/x:/c'),
    cap_add: list('A', 'B', 'C'),
    dns: fc.oneof(some('10.0.0.1'), list('10.0.0.1', '10.0.0.2')),
    networks: some<Json>(['n'], { n: { aliases: ['a'] } }, { n: { aliases: ['b'] }, m: null }),
    healthcheck: some<Json>({ test: 'a' }, { test: ['CMD', 'b'] }, { retries: 2 }),
    build: some<Json>('./a', { context: 'b', args: ['SET'] }, { target: 't' }, { args: { SET: 'x' } }),
    depends_on: some<Json>(
      ['db'],
      { db: { condition: 'service_healthy' } },
      { db: { condition: 'service_started', required: false } },
    ),
  },
  { requiredKeys: [] },
);

describe('the Compose reader and Docker Compose', function () {
  this.timeout(0);
  const check = <T>(arbitrary: fc.Arbitrary<T>, sampleOf: (value: T) => Sample) =>
    fc.assert(
      fc.property(arbitrary, (value) => agrees(sampleOf(value))),
      { numRuns: RUNS },
    );

  it('gives the recorded answers', () => {
    const answers = Object.fromEntries(Object.entries(SAMPLES).map(([name, sample]) => [name, oracle(sample)]));
    if (process.env['SKEIN_RECORD']) writeFileSync(ANSWERS, `${JSON.stringify(answers, null, 2)}\n`);
    assert.deepEqual(answers, JSON.parse(readFileSync(ANSWERS, 'utf8')));
  });

  it('differ where the manual says so', () => {
    for (const [name, { sample, key, docker }] of Object.entries(DIFFERENCES))
      assert.deepEqual(oracle(sample).services.web[key], docker, name);
  });

  it('agree on variables', () =>
    check(variable, (value) => ({
      env: ENV,
      files: { 'compose.yaml': stringify({ services: { web: { image: 'web', environment: { A: `.${value}` } } } }) },
    })));

  it('agree on env files', () => {
    const value = fc.tuple(
      some('', '"', "'"),
      joined('a', ' ', '#', '=', '\\n', '\\\\', '\\"', "\\'", '\\$', '$SET', '${A}', '$$', '\t'),
    );
    const line = fc
      .tuple(some('', ' ', 'export '), some('A', 'B', 'c.d'), some('=', ' = ', ': '), value, some('', ' ', ' # note'))
      .map(([start, name, separator, [mark, text], end]) => start + name + separator + mark + text + mark + end);
    return check(fc.array(line, { minLength: 1, maxLength: 3 }), (lines) => ({
      env: ENV,
      files: { 'compose.yaml': 'services: {web: {image: web, env_file: a.env}}', 'a.env': lines.join('\n') },
    }));
  });

  it('agree on commands', () =>
    check(joined(...WORD_PARTS, ...SUBSTITUTIONS), (command) => ({
      files: { 'compose.yaml': stringify({ services: { web: { image: 'web', command: `run ${command}` } } }) },
    })));

  it('agree on overrides and extends', () =>
    check(fc.tuple(service, service, service), ([base, own, later]) => {
      const web = { ...own, extends: { file: 'common/base.yaml', service: 'base' } };
      const files = {
        'common/base.yaml': { services: { base: { image: 'web', ...base } } },
        'compose.yaml': { services: { web, db: { image: 'db' } }, volumes: { data: {} }, networks: { n: {}, m: {} } },
        'compose.override.yaml': { services: { web: later } },
      };
      return {
        env: ENV,
        files: Object.fromEntries(Object.entries(files).map(([path, one]) => [path, stringify(one)])),
      };
    }));

  it('both refuse what is malformed', () => {
    for (const web of [
      '{image: "${"}',
      '{image: "${A:?}"}',
      '{image: a, ports: ["1-2:3-5"]}',
      '{image: a, command: "\'"}',
      '{extends: web}',
    ]) {
      const sample = { files: { 'compose.yaml': `services: {web: ${web}}` } };
      assert.ok(oracle(sample).refused, web);
      assert.throws(() => ownAnswer(sample), ComposeError, web);
    }
  });
});
