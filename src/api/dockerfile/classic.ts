/**
 * Where Docker's classic builder differs from the Dockerfile reference. It reports only some of these cases: it drops a
 * here-document, and ignores flags that it has been taught to parse. Pure.
 */
import { nameOfFlag, wordsOf, type Dockerfile, type Instruction } from './parse.js';

/** The flags that it carries out. `--link` changes only how layers are cached, so it is removed. */
const FLAGS = new Map([
  ['COPY', ['from', 'chown', 'link']],
  ['ADD', ['chown', 'link']],
  ['RUN', []],
]);

const isRepository = (source: string) =>
  /^(?:git@|git:\/\/|ssh:\/\/)/.test(source) || (/^(?:https?:|\$)/.test(source) && /\.git(?:[#?]|$)/.test(source));

export const addsRepository = ({ keyword, rest }: Instruction): boolean =>
  keyword === 'ADD' &&
  wordsOf(rest, '\\')
    .slice(0, -1)
    .some(({ word }) => isRepository(word.replaceAll(/["'[,]/g, '')));

function unsupportedIn(step: Instruction): string | undefined {
  const { keyword, flags, documents } = step;
  if (documents.length > 0) return 'a here-document';
  const flag = flags.map(nameOfFlag).find((name) => FLAGS.get(keyword)?.includes(name) === false);
  if (flag !== undefined) return `${keyword} --${flag.slice(0, 40)}`;
  return addsRepository(step) ? 'ADD of a Git repository' : undefined;
}

/** The first thing that it cannot build, as `line 3: RUN --mount`. */
export function beyondClassic({ instructions }: Dockerfile): string | undefined {
  for (const one of instructions) {
    const what = unsupportedIn(one);
    if (what) return `line ${one.start + 1}: ${what}`;
  }
  return undefined;
}

/** The platform arguments that the file names. The classic builder leaves them empty unless it is given them. */
export function platformArgumentsIn({ instructions }: Dockerfile): string[] {
  const texts = instructions.flatMap(({ keyword, flags, rest }) =>
    keyword === 'ARG' || keyword === 'FROM' ? [...flags, rest] : [],
  );
  return [...new Set(texts.join(' ').match(/\b(?:BUILD|TARGET)(?:PLATFORM|OS|ARCH|VARIANT)\b/g))];
}
