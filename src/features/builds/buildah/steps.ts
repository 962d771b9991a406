/**
 * Rewrites a step so that Buildah builds what the Dockerfile reference describes, or refuses it by name. Each rule is
 * for a difference that test/release/builds shows. Pure.
 */
import { posix } from 'node:path';
import { addsRepository } from '../../../api/dockerfile/classic.js';
import { nameOfFlag, unquoted, valueOfFlag, wordsOf, type Instruction } from '../../../api/dockerfile/parse.js';
import { DockerfileError } from '../../../api/dockerfile/variables.js';

/** Buildah keeps the backslashes of a here-document and heeds its quotes, so these reach it as arguments. */
export const LITERALS = new Map([
  ['$', 'SKEIN_DOLLAR'],
  ['\\', 'SKEIN_BACKSLASH'],
  ["'", 'SKEIN_APOSTROPHE'],
  ['"', 'SKEIN_QUOTE'],
]);

export const COPIED = '/files';

/** `written` is the name of a stage, an image or a context. */
export interface Names {
  /** Its name for Buildah. */
  readonly source: (written: string) => string;
  /** An argument that changes with its files. Buildah's cache does not always notice that of a mount. */
  readonly keyOf: (written: string) => string | undefined;
  /** A stage that holds this path of the context as {@link COPIED}. */
  readonly copyOf: (path: string) => string | undefined;
}

/** So many fit into a line that Buildah reads. */
const MAX_PORTS = 5000;

const REFUSED = new Map([
  ['RUN --security', 'a build has no privileges to give'],
  ['RUN --device', 'a build has no devices'],
  ['ADD --keep-git-dir', 'use git clone in a RUN'],
  ['ADD --unpack', 'use tar in a RUN'],
]);

/** Flags that say what holds anyway. `--link` changes only how layers are cached. */
const isIdle = (flag: string) =>
  nameOfFlag(flag) === 'link' || ['--security=sandbox', '--keep-git-dir=false', '--network=default'].includes(flag);

export const refusal = ({ start }: Instruction, text: string): DockerfileError =>
  new DockerfileError(`line ${start + 1}: ${text}`);

type Mount = ReadonlyMap<string, string>;

const FIELD_NAMES = new Map([
  ['src', 'source'],
  ['dst', 'target'],
  ['destination', 'target'],
  ['size', 'tmpfs-size'],
  ['readonly', 'ro'],
  ['readwrite', 'rw'],
]);

/** The fields by the names that Buildah knows. */
function mountIn(flag: string, names: Names): Mount {
  const mount = new Map([['type', 'bind']]);
  for (const field of unquoted(valueOfFlag(flag)).split(',')) {
    const [written = ''] = field.split('=', 1);
    const name = FIELD_NAMES.get(written) ?? written.toLowerCase();
    const value = field.slice(written.length + 1);
    if (name === 'ro' || name === 'rw') mount.set((name === 'ro') === (value !== 'false') ? 'ro' : 'rw', '');
    else mount.set(name, name === 'required' ? value || 'true' : value);
  }
  // Nothing else uses a cache while a node builds.
  if (mount.get('sharing') === 'private') mount.set('sharing', 'locked');
  if (mount.get('type') !== 'bind') return mount;
  // Without a type and a source, a change of the mounted files would not run the step again.
  const path = mount.get('source') || '.';
  mount.set('source', path);
  // Buildah compares the times of mounted files, which differ in every build from Git. It compares copies by content.
  const isPlain = !/[$*?[\\]/.test(path);
  const copy = mount.has('from') ? undefined : names.copyOf(isPlain ? path : '.');
  return copy ? mount.set('from', copy).set('source', isPlain ? COPIED : `${COPIED}/${path}`) : mount;
}

function flagFor(mount: Iterable<readonly [string, string]>): string {
  const text = Array.from(mount, ([name, value]) => (value ? `${name}=${value}` : name)).join();
  return `--mount=${/\s/.test(text) ? `"${text}"` : text}`;
}

const fileOfVariable = (name: string) => `/run/secrets/.variable-${name}`;

function mountFlags(mount: Mount, names: Names): string[] {
  const from = mount.get('from');
  const variable = mount.get('env');
  const rest = new Map([...mount].filter(([name]) => name !== 'env'));
  if (from !== undefined) rest.set('from', names.source(from));
  if (variable === undefined) return [flagFor(rest)];
  const id = mount.get('id') ?? posix.basename(mount.get('target') ?? variable);
  const file = new Map([...rest, ['id', id], ['target', fileOfVariable(variable)], ['mode', '0444']]);
  return [...(mount.has('target') ? [flagFor(rest)] : []), flagFor(file)];
}

/** Buildah gives a secret only as a file, so the step's shell reads it. */
function withVariables(step: Instruction, variables: readonly string[]): Instruction {
  if (variables.length === 0) return step;
  const [script, ...others] = step.documents;
  const isScript = script !== undefined && others.length === 0 && step.rest.trim() === script.word;
  if (
    /^\[\s*"/.test(step.rest) ||
    (isScript && script.lines[0]?.startsWith('#!')) ||
    variables.some((one) => /\W/.test(one))
  )
    throw refusal(step, 'a secret with env= is supported only in the shell form of RUN, and with a plain name');
  const exports = variables
    .map((name) => `[ ! -e ${fileOfVariable(name)} ] || export ${name}="$(cat ${fileOfVariable(name)})";`)
    .join(' ');
  // Buildah would take a command that starts with a bracket for JSON.
  return isScript
    ? { ...step, documents: [{ ...script, lines: [exports, ...script.lines] }] }
    : { ...step, rest: `:; ${exports} ${step.rest}` };
}

/** The reference matches a pattern below the source, and Buildah before 1.44 below the context. */
function excludeOf(step: Instruction, pattern: string): string {
  const [source = '', ...others] = wordsOf(step.rest, '\\').map(({ word }) => word);
  if (others.length !== 1 || /[*?["']/.test(source))
    throw refusal(step, `${step.keyword} --exclude is supported only with one source, without wildcards or quotes`);
  const bare = unquoted(pattern);
  const sign = bare.startsWith('!') ? '!' : '';
  return `--exclude=${sign}${posix.join('.', source, bare.slice(sign.length))}`;
}

function flagOf(step: Instruction, flag: string, names: Names): string | string[] {
  const name = nameOfFlag(flag);
  const value = valueOfFlag(flag);
  const why = REFUSED.get(`${step.keyword} --${name}`);
  if (why) throw refusal(step, `${step.keyword} --${name} is not supported; ${why}`);
  if (name === 'chmod' && /[+=-]/.test(value) && !value.includes('$'))
    throw refusal(step, `${step.keyword} --chmod with symbols is not supported; write the mode in octal`);
  if (name === 'from') return `--from=${names.source(value)}`;
  if (name === 'exclude') return excludeOf(step, value);
  return name === 'mount' ? mountFlags(mountIn(flag, names), names) : flag;
}

const withLiterals = (line: string) =>
  line.replaceAll(/\\.?|["']/g, (found) => {
    const character = found.startsWith('\\') ? found.slice(1) : found;
    return LITERALS.has(character) ? `\${${LITERALS.get(character)}}` : character;
  });

/** Buildah would run the shell form of a container's command with `/bin/sh`, whatever `SHELL` says. */
export function withShell(step: Instruction, shell: Instruction | undefined): Instruction {
  const words = shell && ['CMD', 'ENTRYPOINT'].includes(step.keyword) && !listIn(step.rest) && listIn(shell.rest);
  return words && !step.isDeferred ? { ...step, rest: JSON.stringify([...words, step.rest]) } : step;
}

function listIn(text: string): unknown[] | undefined {
  try {
    return text.startsWith('[') ? (JSON.parse(text) as unknown[]) : undefined;
  } catch {
    return undefined;
  }
}

/** Buildah records a range as one port, which is not what engines expect. */
function portsIn(rest: string): string {
  let room = MAX_PORTS;
  const ports = wordsOf(rest, '\\').flatMap(({ word }) => {
    const [, first, last, protocol = ''] = /^(\d{1,5})-(\d{1,5})(\/\w{3,4})?$/.exec(word) ?? [];
    const length = Number(last) - Number(first) + 1;
    if (!(length > 0) || (room -= length) < 0) return word;
    return Array.from({ length }, (_, index) => `${Number(first) + index}${protocol}`);
  });
  return ports.join(' ');
}

/** Throws {@link DockerfileError}. */
export function stepsFor(step: Instruction, names: Names): Instruction[] {
  if (step.keyword === 'EXPOSE') return [{ ...step, rest: portsIn(step.rest) }];
  const flags = step.flags.filter((flag) => !isIdle(flag)).flatMap((flag) => flagOf(step, flag, names));
  // Buildah 1.39 can add another directory in its place, and succeed.
  if (addsRepository(step)) throw refusal(step, 'ADD of a Git repository is not supported; use git clone in a RUN');
  const mounts = step.flags.filter((flag) => nameOfFlag(flag) === 'mount').map((flag) => mountIn(flag, names));
  const needsLiterals = ({ word, lines }: Instruction['documents'][number]) =>
    step.keyword !== 'RUN' && !/["'\\]/.test(word) && lines.some((line) => /["'\\]/.test(line));
  const documents = step.documents.map((one) =>
    needsLiterals(one) ? { ...one, lines: one.lines.map(withLiterals) } : one,
  );
  const declared = [
    ...(step.documents.some(needsLiterals) ? LITERALS.values() : []),
    ...mounts.flatMap((mount) => (mount.has('from') ? (names.keyOf(mount.get('from') ?? '') ?? []) : [])),
  ];
  const declaration = { ...step, keyword: 'ARG', flags: [], rest: declared.join(' '), documents: [] };
  const variables = mounts.flatMap((mount) => mount.get('env') ?? []);
  return [...(declared.length > 0 ? [declaration] : []), withVariables({ ...step, flags, documents }, variables)];
}
