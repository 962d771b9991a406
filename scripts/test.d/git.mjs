import { spawnSync } from 'node:child_process';

const run = (args) => spawnSync('git', args, { encoding: 'utf8', maxBuffer: Infinity });

export function git(...args) {
  const { status, stdout, stderr } = run(args);
  if (status !== 0) throw new Error(`git ${args[0]} failed: ${stderr.trim()}`);
  return stdout.trim();
}

/** The names that a command prints. */
export const gitList = (command, ...args) =>
  git(command, '-z', ...args)
    .split('\0')
    .filter(Boolean);

export const isCommit = (name) => run(['rev-parse', '--verify', '--quiet', `${name}^{commit}`]).status === 0;

/** Undefined if the commit has no such file. */
export function textAt(commit, file) {
  const { status, stdout } = run(['show', `${commit}:${file}`]);
  return status === 0 ? stdout : undefined;
}
