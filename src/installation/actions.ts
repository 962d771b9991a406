/** The steps by which a machine is changed. Plans are lists of them; each can be taken again without harm. */
import { randomBytes } from 'node:crypto';
import { mkdir, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { CommandError, type Command } from '../platform/host/command.js';
import type { Program } from '../platform/host/programs.js';

export type Action =
  | { readonly do: 'write'; readonly path: string; readonly text: string; readonly mode: number }
  | { readonly do: 'link'; readonly path: string; readonly to: string }
  | { readonly do: 'remove'; readonly path: string }
  | {
      readonly do: 'run';
      readonly argv: readonly [Program, ...string[]];
      readonly input?: string;
      readonly timeoutMs?: number;
      /** Matches an error message that means there was nothing to do. */
      readonly unless?: RegExp;
    };

/** The default timeout of a step. On a very slow machine even `systemctl daemon-reload` takes a minute. */
export const STEP_TIMEOUT_MS = 300_000;

/** Returns a human-readable description of a step. */
export function describeAction(action: Action): string {
  if (action.do === 'run') return action.argv.join(' ');
  return action.do === 'link' ? `link ${action.path} to ${action.to}` : `${action.do} ${action.path}`;
}

export async function applyAction(command: Command, action: Action): Promise<void> {
  switch (action.do) {
    case 'write': {
      const part = `${action.path}.${randomBytes(4).toString('hex')}`;
      await mkdir(dirname(action.path), { recursive: true });
      await writeFile(part, action.text, { mode: action.mode, flush: true });
      await rename(part, action.path);
      return;
    }
    case 'link': {
      const part = `${action.path}.${randomBytes(4).toString('hex')}`;
      await mkdir(dirname(action.path), { recursive: true });
      await symlink(action.to, part);
      await rename(part, action.path);
      return;
    }
    case 'remove':
      await rm(action.path, { recursive: true, force: true });
      return;
    case 'run': {
      const [program, ...args] = action.argv;
      const { input, timeoutMs = STEP_TIMEOUT_MS } = action;
      const options = { ...(input === undefined ? {} : { input }), timeoutMs };
      const result = await command.run(program, args, options);
      if (result.code === 0 || action.unless?.test(result.stderr)) return;
      throw new CommandError(program, args, result);
    }
  }
}

/**
 * Runs all steps even if some fail, and returns the failures. It is used for undoing, which must get as far as it can.
 */
export async function applyAll(command: Command, actions: readonly Action[]): Promise<Error[]> {
  const failures: Error[] = [];
  for (const action of actions) {
    try {
      await applyAction(command, action);
    } catch (error) {
      failures.push(new Error(`${describeAction(action)}: ${(error as Error).message}`, { cause: error }));
    }
  }
  return failures;
}
