/** The stages of a Dockerfile that its target needs, and the images that they start from or read. Pure. */
import { nameOfFlag, unquoted, valueOfFlag, wordsOf, type Dockerfile, type Instruction } from './parse.js';
import { DockerfileError, expanded, type Variables } from './variables.js';

export interface Stage {
  /** In lower case; empty if it has none. */
  readonly name: string;
  readonly from: Instruction;
  /** With its variables replaced, as is `platform`. */
  readonly base: string;
  readonly platform: string;
  readonly steps: Instruction[];
}

export interface Stages {
  readonly all: readonly Stage[];
  readonly needed: ReadonlySet<Stage>;
  /** The variables that `FROM` sees. */
  readonly globals: Variables;
  /** The names that are no stages, each with the platform that it is wanted for; empty for the target's. */
  readonly outside: readonly { readonly name: string; readonly platform: string }[];
}

const MAX_STAGES = 200;
const MAX_GLOBALS = 500;

/** The names after `--from=`, and after `from=` in `--mount`. */
export function sourcesOf({ flags, isDeferred }: Instruction): string[] {
  if (isDeferred) return [];
  return flags.flatMap((flag) => {
    const [name, value] = [nameOfFlag(flag), unquoted(valueOfFlag(flag))];
    if (name === 'from') return value;
    return name === 'mount' ? value.split(',').flatMap((one) => (one.startsWith('from=') ? one.slice(5) : [])) : [];
  });
}

function read({ instructions, escape }: Dockerfile, given: Variables, predefined: Variables) {
  const globals = new Map([...predefined].map(([name, value]) => [name, given.get(name) ?? value]));
  const all: Stage[] = [];
  const expand = (word: string) => expanded(word, globals, escape);
  for (const one of instructions) {
    const words = () => wordsOf(one.rest, escape).map(({ word }) => word);
    if (one.keyword === 'FROM' && !one.isDeferred) {
      const [base = '', , name = ''] = words();
      const platform = expand(valueOfFlag(one.flags.find((flag) => nameOfFlag(flag) === 'platform') ?? ''));
      all.push({ name: name.toLowerCase(), from: one, base: expand(base), platform, steps: [] });
    } else if (all.length > 0) all.at(-1)?.steps.push(one);
    else if (one.keyword === 'ARG') {
      for (const word of words()) {
        const [name = ''] = word.split('=', 1);
        const value = given.get(name) ?? (name === word ? undefined : expand(word.slice(name.length + 1)));
        if (value !== undefined) globals.set(name, value);
        if (globals.size > MAX_GLOBALS) throw new DockerfileError(`it has more than ${MAX_GLOBALS} global arguments`);
      }
    }
    if (all.length > MAX_STAGES) throw new DockerfileError(`it has more than ${MAX_STAGES} stages`);
  }
  return { all, globals };
}

/** A stage starts only from an earlier one, but may read any. */
export const parentOf = (all: readonly Stage[], stage: Stage): Stage | undefined =>
  all.slice(0, all.indexOf(stage)).findLast(({ name }) => name !== '' && name === stage.base.toLowerCase());

export const stageNamed = (all: readonly Stage[], name: string): Stage | undefined =>
  /^\d+$/.test(name) ? all[Number(name)] : all.findLast((one) => one.name !== '' && one.name === name.toLowerCase());

/** Throws {@link DockerfileError}. */
export function stagesOf(file: Dockerfile, target: string, given: Variables, predefined: Variables): Stages {
  const { all, globals } = read(file, given, predefined);
  const last = target ? stageNamed(all, target) : all.at(-1);
  if (!last) throw new DockerfileError(target ? `it has no stage ${target.slice(0, 100)}` : 'it has no FROM');
  const needed = new Set([last]);
  const outside = new Map<string, Stages['outside'][number]>();
  const use = (stage: Stage | undefined, name: string, platform: string) => {
    if (stage) needed.add(stage);
    else if (name !== 'scratch') outside.set(`${name} ${platform}`, { name, platform });
  };
  for (const stage of needed) {
    use(parentOf(all, stage), stage.base, stage.platform);
    for (const written of stage.steps.flatMap(sourcesOf)) {
      const name = expanded(written, globals, file.escape);
      use(stageNamed(all, name), name, '');
    }
  }
  return { all, needed, globals, outside: [...outside.values()] };
}
