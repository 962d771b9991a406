/** Docker Compose takes the flags that choose a project before the command: `skein -f prod.yaml up`. */

const COMMANDS = [
  ...'up down ps run restart rollback rewind cancel history stop start pull build logs exec'.split(' '),
  ...'config cp kill rm push version update outdated top'.split(' '),
];
/** `logs`, `exec` and `run` give the short flags other meanings. */
const SHORT = new Map([
  ['-f', '--file'],
  ['-p', '--project-name'],
  ['-n', '--namespace'],
]);
const LONG = [...SHORT.values(), '--project-directory', '--env-file', '--profile', '--kubeconfig', '--context'];
/** These change how Docker Compose shows its progress, names containers or paces itself. */
export const IGNORED = ['--progress <type>', '--ansi <when>', '--parallel <number>', '--compatibility'];

/** Moves those flags behind the command, and drops a leading `compose`. Other command lines are returned unchanged. */
export function withCommandFirst(args: readonly string[]): readonly string[] {
  const rest = args.slice(args[0] === 'compose' ? 1 : 0);
  const moved: string[] = [];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (COMMANDS.includes(word)) return [word, ...moved, ...rest];
    const [flag = '', ...parts] = word.split('=');
    const name = SHORT.get(flag) ?? flag;
    // Only `up` has it, and other commands then refuse it.
    if (word === '--dry-run') {
      moved.push('--dry-run=server');
      continue;
    }
    const ignored = IGNORED.find((one) => one.split(' ')[0] === name);
    if (ignored?.includes(' ') && parts.length === 0) rest.shift();
    if (ignored) continue;
    if (!LONG.includes(name)) break;
    moved.push(`${name}=${parts.length > 0 ? parts.join('=') : rest.shift()}`);
  }
  return args;
}
