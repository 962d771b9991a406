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

/** An agent does this work between two other events, so it is bounded well above what a real file needs. */
const MAX = { stages: 200, instructions: 2000, flags: 2000, globals: 500, patterns: 50 };
const MAX_NAME_CHARACTERS = 512;

function checkSize({ instructions }: Dockerfile): void {
  const froms = instructions.filter(({ keyword }) => keyword === 'FROM');
  const globals = instructions.slice(0, froms[0] && instructions.indexOf(froms[0])).map(({ rest }) => rest);
  const flags = instructions.flatMap((one) => one.flags);
  const expandable = [...globals, ...froms.map(({ rest }) => rest), ...flags].join(' ');
  const counts = {
    stages: froms.length,
    instructions: instructions.length,
    flags: flags.length,
    globals: wordsOf(globals.join(' '), '\\').length,
    patterns: expandable.match(/\$\{\w{1,256}[#%/]/g)?.length ?? 0,
  };
  for (const what of Object.keys(MAX) as (keyof typeof MAX)[])
    if (counts[what] > MAX[what]) throw new DockerfileError(`it has more than ${MAX[what]} ${what}`);
  if (flags.some((flag) => flag.split(',').length > MAX.patterns))
    throw new DockerfileError('a flag has too many fields');
}

/** The names after `--from=`, and after `from=` in `--mount`. */
export function sourcesOf({ flags, isDeferred }: Instruction): string[] {
  if (isDeferred) return [];
  return flags.flatMap((flag) => {
    const name = nameOfFlag(flag);
    const value = unquoted(valueOfFlag(flag));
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
      }
    }
  }
  return { all, globals };
}

function lastNamed(stages: readonly Stage[], written: string): Stage | undefined {
  const name = written.length > MAX_NAME_CHARACTERS ? '' : written.toLowerCase();
  return name ? stages.findLast((one) => one.name === name) : undefined;
}

/** A stage starts only from an earlier one, but may read any. */
export const parentOf = (all: readonly Stage[], stage: Stage): Stage | undefined =>
  lastNamed(all.slice(0, all.indexOf(stage)), stage.base);

export const stageNamed = (all: readonly Stage[], name: string): Stage | undefined =>
  /^\d{1,3}$/.test(name) ? all[Number(name)] : lastNamed(all, name);

/** Throws {@link DockerfileError}. */
export function stagesOf(file: Dockerfile, target: string, given: Variables, predefined: Variables): Stages {
  checkSize(file);
  const { all, globals } = read(file, given, predefined);
  const last = target ? stageNamed(all, target) : all.at(-1);
  if (!last) throw new DockerfileError(target ? `it has no stage ${target.slice(0, 100)}` : 'it has no FROM');
  const needed = new Set([last]);
  const outside = new Map<string, Stages['outside'][number]>();
  const use = (stage: Stage | undefined, name: string, platform: string) => {
    if (name.length + platform.length > MAX_NAME_CHARACTERS)
      throw new DockerfileError('the name of an image is too long');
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
