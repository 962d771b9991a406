/** A root shell on a machine under test. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { run, type Result } from '../../e2e/harness/command.js';

export class Shell {
  constructor(
    readonly name: string,
    private readonly commandLine: (script: string) => [program: string, ...args: string[]],
    private readonly timeoutMs: number,
  ) {}

  run(script: string, input = ''): Promise<Result> {
    const [program, ...args] = this.commandLine(script);
    return run(program, args, { input, timeoutMs: this.timeoutMs });
  }

  /** Resolves with the standard output, and rejects unless the script succeeds. */
  async must(script: string, input = ''): Promise<string> {
    const { code, stdout, stderr } = await this.run(script, input);
    assert.ok(code === 0, `${this.name}: \`${script}\` ended with ${code}:\n${stdout}${stderr}`);
    return stdout.trimEnd();
  }

  /** A probe for `eventually`, whose timeout then reports the script's last output. */
  succeeds(script: string): () => Promise<boolean> {
    return () => this.must(script).then(() => true);
  }

  /** Everything that an installation could leave behind. */
  async state(): Promise<string> {
    return this.must('sh', await readFile(new URL('machine-state', import.meta.url), 'utf8'));
  }

  async assertState(before: string): Promise<void> {
    const now = await this.state();
    // Mocha would truncate both texts before it compares them.
    const onlyIn = (text: string, other: string) => {
      const others = new Set(other.split('\n'));
      return text.split('\n').filter((line) => !others.has(line));
    };
    assert.deepEqual({ leftBehind: onlyIn(now, before), gone: onlyIn(before, now) }, { leftBehind: [], gone: [] });
    assert.ok(now === before, `lines of the state of ${this.name} are repeated or in another order`);
  }
}
