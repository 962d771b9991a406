import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { agentProblems, tableProblems } from '../../../scripts/check/agent.mjs';

describe('the rule for src/agent', () => {
  const problemsOf = (text: string, file = 'src/agent/node.ts') => agentProblems(new Map([[file, text]]));

  for (const [what, line] of [
    ['a class', 'export class Joins {'],
    ['a controller', 'const upkeep = new Controller(deps, options);'],
    ['a write', "await client.patch(NODES, '', name, 'merge', patch);"],
    ['a timer', 'base.clock.timer(20_000, restart);'],
    ['the refusal of a request', 'if (refusal) throw badRequest(refusal);'],
    ['a wrapper of the runtime', 'return overriding(runtime, own);'],
    ['files, sockets or programs', "import { rm } from 'node:fs/promises';"],
  ]) {
    it(`refuses ${what}`, () => {
      assert.deepEqual(problemsOf(`// Wires.\n${line}\n`), [
        `src/agent/node.ts:2: ${what}: move it to the part or feature that it belongs to`,
      ]);
    });
  }

  it('accepts wiring, comments and error classes', () => {
    const text = '/** No class here. */\nclass ConfigError extends Error {}\nconst dns = new NodeDns(deps, settings);';
    assert.deepEqual(problemsOf(text), []);
  });

  it('refuses subfolders, a 33rd file and too many lines', () => {
    assert.match(problemsOf('', 'src/agent/roles/worker.ts').join(), /no subfolders/);
    const files = (count: number) => new Map(Array.from({ length: count }, (_, i) => [`src/agent/${i}.ts`, '']));
    assert.deepEqual(agentProblems(files(32)), []);
    assert.match(agentProblems(files(33)).join(), /has 33 files/);
    assert.match(problemsOf('wire();\n'.repeat(2_501)).join(), /has 2501 lines/);
  });
});

describe('the rule for the import table', () => {
  const table = {
    agent: ['features/backups/feature.js'],
    admin: ['api'],
    'features/backups': ['features/feature.js', 'admin'],
  };

  it('lets features import layers, and the agent import features', () => {
    assert.deepEqual(tableProblems(table), []);
  });

  it('refuses a layer that imports a feature, and a feature that imports the agent', () => {
    assert.match(
      tableProblems({ ...table, admin: ['features/backups/peer'] }).join(),
      /admin must not .* features\/backups\/peer/,
    );
    assert.match(tableProblems({ ...table, 'features/backups': ['agent'] }).join(), /backups must not .* agent/);
    assert.match(tableProblems({ ...table, git: ['cli/failure.js'] }).join(), /git must not .* cli/);
  });
});

describe('the limit on the length of a function', () => {
  it('accepts 100 lines in src, and refuses 101', () => {
    const folder = mkdtempSync(join(tmpdir(), 'skein-lint-'));
    try {
      cpSync('.oxlintrc.json', join(folder, '.oxlintrc.json'));
      mkdirSync(join(folder, 'src'));
      for (const lines of [100, 101]) {
        const body = '  step();\n'.repeat(lines - 2);
        writeFileSync(join(folder, `src/of-${lines}.ts`), `export function run(step: () => void) {\n${body}}\n`);
      }
      const { status, stdout } = spawnSync(resolve('node_modules/.bin/oxlint'), ['--format', 'unix', 'src'], {
        cwd: folder,
        encoding: 'utf8',
      });
      assert.equal(status, 1);
      assert.match(stdout, /of-101\.ts.*max-lines-per-function/);
      assert.doesNotMatch(stdout, /of-100\.ts/);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
