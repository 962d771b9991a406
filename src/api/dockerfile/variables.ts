/** Replaces the variables in a word of a Dockerfile, and removes its quotes. Pure. */
import { compilePattern } from '../patterns.js';

export class DockerfileError extends Error {
  readonly code = 'ERR_DOCKERFILE';
}

export type Variables = ReadonlyMap<string, string>;

/** A few lines that each double a value would otherwise fill the memory. */
const MAX_CHARACTERS = 65_536;
const MAX_DEPTH = 16;
/** The time of a match is the product of the first two. A value is at most an image's name. */
const MATCH = { value: 512, pattern: 64, replacement: 128 };

const expressionOf = (glob: string) =>
  glob.replaceAll(/\W/gu, (one) =>
    one === '*' ? '.*' : one === '?' ? '.' : `\\x{${one.codePointAt(0)?.toString(16)}}`,
  );

function trimmed(value: string, operator: string, glob: string): string {
  const some = expressionOf(glob).replaceAll('.*', '.*?');
  const most = expressionOf(glob);
  const expression = { '#': `${some}(.*)`, '##': `${most}(.*)`, '%': `(.*)${most}`, '%%': `(.*?)${most}` }[operator];
  const matcher = compilePattern(`(?s)${expression}`).matcher(value);
  return matcher.matches() ? (matcher.group(1) ?? '') : value;
}

class Expansion {
  private at = 0;

  constructor(
    private readonly word: string,
    private readonly variables: Variables,
    private readonly escape: string,
  ) {}

  /** Reads up to one of `stops`, outside quotes. */
  text(stops: string, depth: number): string {
    if (depth > MAX_DEPTH) throw new DockerfileError('variables are nested too deeply');
    let result = '';
    let quote = '';
    for (let next; (next = this.word[this.at]) !== undefined && (quote || !stops.includes(next));) {
      this.at++;
      if (next === quote) quote = '';
      else if (quote === "'") result += next;
      else if (next === this.escape) result += this.word[this.at++] ?? '';
      else if (next === '$') result += this.variable(depth);
      else if (!quote && (next === '"' || next === "'")) quote = next;
      else result += next;
      if (result.length > MAX_CHARACTERS) throw new DockerfileError('a variable is longer than 65,536 characters');
    }
    return result;
  }

  private take(pattern: RegExp): string {
    const found = pattern.exec(this.word.slice(this.at, this.at + 256))?.[0] ?? '';
    this.at += found.length;
    return found;
  }

  private variable(depth: number): string {
    const hasBraces = this.take(/^\{/) !== '';
    const name = this.take(/^\w+/);
    const value = this.variables.get(name);
    if (!hasBraces) return name ? (value ?? '') : '$';
    const operator = this.take(/^(?::?[-+?]|##?|%%?|\/\/?)/);
    const operand = this.text(operator.startsWith('/') ? '/}' : '}', depth + 1);
    const replacement = this.take(/^\//) && this.text('}', depth + 1);
    if (!this.take(/^\}/) || (!operator && operand)) throw new DockerfileError(`\${${name}… is malformed`);
    const isSet = operator.startsWith(':') ? Boolean(value) : value !== undefined;
    if (operator.endsWith('-')) return isSet ? (value ?? '') : operand;
    if (operator.endsWith('+')) return isSet ? operand : '';
    if (operator.endsWith('?') && !isSet) throw new DockerfileError(`${name}: ${operand || 'it must be set'}`);
    if (!operator || operator.endsWith('?') || !value) return value ?? '';
    if (value.length > MATCH.value || operand.length > MATCH.pattern || replacement.length > MATCH.replacement)
      throw new DockerfileError(`${name} is too long for a pattern`);
    if (!operator.startsWith('/')) return trimmed(value, operator, operand);
    const matcher = compilePattern(`(?s)${expressionOf(operand)}`).matcher(value);
    const literal = replacement.replaceAll(/[$\\]/g, '\\$&');
    return operator === '/' ? matcher.replaceFirst(literal, true) : matcher.replaceAll(literal, true);
  }
}

/** Throws {@link DockerfileError}. */
export const expanded = (word: string, variables: Variables, escape: string): string =>
  new Expansion(word, variables, escape).text('', 0);

/** The arguments that BuildKit defines. A platform is `linux/arm64` or `linux/arm/v7`. */
export function platformArguments(build: string, target: string): Map<string, string> {
  const of = (prefix: string, platform: string): [string, string][] => {
    const [os = '', architecture = '', variant = ''] = platform.split('/');
    return Object.entries({ PLATFORM: platform, OS: os, ARCH: architecture, VARIANT: variant }).map(([name, value]) => [
      prefix + name,
      value,
    ]);
  };
  return new Map([...of('BUILD', build), ...of('TARGET', target)]);
}
