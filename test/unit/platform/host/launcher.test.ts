import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import { systemClock } from '../../../../src/base/clock.js';
import { systemCommand } from '../../../../src/platform/host/command.js';
import { launchedCommand } from '../../../../src/platform/host/launcher.js';
import { ownProgram } from '../../../../src/platform/host/programs.js';

const LAUNCHER = fileURLToPath(new URL('../../../../src/platform/host/launcher.ts', import.meta.url));
/** Runs two commands one after the other, says what they said, and waits to be killed. */
const PROGRAM = `
  const { launchedCommand } = await import(${JSON.stringify(LAUNCHER)});
  for (const word of ['one', "t'wo"]) {
    const { stdout } = await launchedCommand.run('cat', ['-'], { input: word });
    process.stdout.write(stdout + '\\n');
  }
  setInterval(() => undefined, 1000);
`;

describe('programs run through a shell that stays', () => {
  it('tell what they said and how they ended', async () => {
    const script = "cat - <<END\nit's\nhere\nEND\necho there >&2\nexit 3\n";
    const run = (...words: string[]) => launchedCommand.run('sh', ['-c', ...words]);
    assert.deepEqual(await run(script), { code: 3, stdout: "it's\nhere\n", stderr: 'there\n' });
    assert.deepEqual(await run('echo only >&2'), { code: 0, stdout: '', stderr: 'only\n' });
    assert.deepEqual(await run(':'), { code: 0, stdout: '', stderr: '' });
    assert.deepEqual(await run('kill -9 $$'), { code: -1, stdout: '', stderr: '' });
    await assert.rejects(launchedCommand.run(ownProgram('no-such-program'), []), { code: 'ENOENT' });
  });

  it('leave out the lines that are not wanted, wherever the output is cut into pieces', async () => {
    const lines = Array.from({ length: 30_000 }, (_, at) => `${['-A KUBE', 'ü -A', ':KUBE'][at % 3]} ${at}`);
    lines.push(`-A ${'x'.repeat(200_000)}`, '', 'no end');
    const kept = lines.filter((line) => !/^[-:]/.test(line)).join('\n');
    for (const command of [launchedCommand, systemCommand]) {
      const { stdout } = await command.run('cat', [], { input: lines.join('\n'), omitLines: ['-A ', ':'] });
      assert.ok(stdout === kept);
    }
  });

  it('get every argument exactly as it was given', async () => {
    const special = fc.constantFrom(
      ...`'"\\\n\r\t $\`;&|<>(){}*?[]#~!%=-`.split(''),
      '$(id)',
      "'\\''",
      '\u0081',
      '\u0088',
    );
    const word = fc.string({
      unit: fc.oneof(
        special,
        fc.integer({ min: 1, max: 0x2ff }).map((code) => String.fromCodePoint(code)),
      ),
    });
    const words = fc.array(word, { minLength: 1, maxLength: 30, size: 'max' });
    await fc.assert(
      fc.property(words, async (given) => {
        const result = await launchedCommand.run(ownProgram('printf'), ['%s\\0', ...given]);
        assert.deepEqual(result, { code: 0, stdout: given.map((text) => `${text}\0`).join(''), stderr: '' });
      }),
      { numRuns: 60 },
    );
  });

  it('are refused when the shell would change their meaning', async () => {
    await assert.rejects(launchedCommand.run(ownProgram('ls'), ['.\0.']), { code: 'ERR_SHELL_WORD' });
    await assert.rejects(launchedCommand.run(ownProgram('-a'), ['x', 'true']), { code: 'ERR_SHELL_WORD' });
    await assert.rejects(launchedCommand.run('date' as never, []), /not a program that skein runs: date/);
    await assert.rejects(launchedCommand.run(ownProgram('true; true'), []), { code: 'ENOENT' });
    const { code, stdout } = await launchedCommand.run(ownProgram('eval'), ['echo interpreted']);
    assert.deepEqual([code, stdout], [127, '']);
  });

  it('leave nothing behind, also when who runs them is killed', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'skein-launcher-'));
    const args = ['--import', 'tsx', '--input-type=module', '-e', PROGRAM];
    const stdio = ['ignore', 'pipe', 'inherit'] as const;
    const child = spawn(process.execPath, args, { stdio: [...stdio], env: { ...process.env, TMPDIR: folder } });
    const ours = async () => (await readdir(folder)).filter((name) => name.startsWith('skein-run-'));
    try {
      let said = '';
      for await (const text of child.stdout!.setEncoding('utf8')) {
        said += text as string;
        if (said.split('\n').length > 2) break;
      }
      assert.equal(said, "one\nt'wo\n");
      assert.equal((await ours()).length, 1);
      const gone = once(child, 'exit');
      child.kill('SIGKILL');
      await gone;
      while ((await ours()).length > 0) await systemClock.sleep(5);
    } finally {
      child.kill('SIGKILL');
      await rm(folder, { recursive: true, force: true });
    }
  }).timeout(60_000);
});
