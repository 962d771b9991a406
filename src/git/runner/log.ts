/** The log of one deployment: bounded, printable and without the secrets that the runner knows. */
import type { GitReport } from '../../api/skein/git-sources.js';
import { isVariablesKey, variablesIn } from '../../api/skein/git-variables.js';
import { printable } from '../../base/printable.js';
import type { Keys } from '../source.js';

export const MAX_LOG_CHARACTERS = 32_768;
const MAX_LINE = 4_096;
/** Shorter values, such as `true` and `8080`, occur by chance. */
const SHORTEST_SECRET = 8;
const MAX_SECRETS = 2_000;

/** The value in a line of a dotenv file, without its quotes and comment. */
function valueIn(line: string): string {
  const written = line.slice(line.indexOf('=') + 1).trim();
  return (/^["']/.test(written) ? written.split(written.charAt(0), 2)[1] : written.split(' #', 1)[0]?.trim()) ?? '';
}

export type Mask = (text: string) => string;

/** A value that is part of `known`, such as the domain of the previews in the source's settings, is no secret. */
export function maskOf(keys: Keys, decrypted: Iterable<string> = [], known = ''): Mask {
  const stored = Object.entries(keys).flatMap(([key, json]) =>
    isVariablesKey(key) ? [...variablesIn(json).values()] : [],
  );
  const values = [...stored, ...decrypted]
    .flatMap((value) => value.split('\n'))
    // A decrypted file may itself have variables.
    .flatMap((line) => [line.trim(), valueIn(line)])
    // A container gets an unquoted value without what looks like a variable in it.
    .flatMap((value) => [value, value.replaceAll(/\$[A-Za-z_]\w*/g, '')])
    .filter((value) => value.length >= SHORTEST_SECRET && !known.includes(value));
  const secrets = [...new Set([keys.token ?? [], keys.statusToken ?? [], values].flat())]
    .slice(0, MAX_SECRETS)
    .sort((a, b) => b.length - a.length);
  return (text) => secrets.reduce((rest, secret) => rest.replaceAll(secret, '***'), text);
}

export class DeploymentLog {
  private text = '';
  private offset = 0;
  /** A line waits for its end, because a secret may arrive in two parts. */
  private unfinished = '';

  constructor(
    private readonly beganMs: number,
    readonly mask: Mask,
    private readonly echo: (line: string) => void,
  ) {}

  readonly write = (text: string): void => {
    const lines = (this.unfinished + text).split(/\r\n|[\r\n]/);
    this.unfinished = (lines.pop() ?? '').slice(0, MAX_LOG_CHARACTERS);
    for (const line of lines) {
      const shown = `${printable(this.mask(line).slice(0, MAX_LINE).replaceAll('\t', '  '))}\n`;
      this.text += shown;
      this.echo(shown);
    }
    if (this.text.length <= MAX_LOG_CHARACTERS) return;
    const cut = this.text.indexOf('\n', this.text.length - MAX_LOG_CHARACTERS) + 1;
    [this.text, this.offset] = [this.text.slice(cut), this.offset + cut];
  };

  get tail(): GitReport['log'] {
    return { beganMs: this.beganMs, offset: this.offset, text: this.text };
  }
}
