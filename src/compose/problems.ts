/** Errors and warnings about a Compose project, each with the file and line that caused it. */

export interface Place {
  /** The file name as shown in messages. */
  readonly file: string;
  /** The line number, starting at 1; 0 for the whole file. */
  readonly line: number;
}

export const located = ({ file, line }: Place, text: string): string =>
  `${line > 0 ? `${file}:${line}` : file}: ${text}`;

export class ComposeError extends Error {
  readonly code = 'ERR_COMPOSE';
  /** The problems quote the user's text, so they may contain line breaks and other control characters. */
  readonly problems: readonly string[];

  constructor(...problems: readonly string[]) {
    super(problems.join('\n'));
    this.problems = problems;
  }
}

/** No file was named, and none was found. */
export class NoProjectError extends ComposeError {}

export const errorAt = (at: Place, text: string): ComposeError => new ComposeError(located(at, text));

/**
 * - `data`: data may be lost, or a service may start without it, where Docker would keep it.
 * - `exposure`: something may be reachable that Docker would keep closed.
 * - `difference`: anything else. What the user has asked for by name is a difference too.
 */
export type WarningKind = 'data' | 'exposure' | 'difference';

export interface Subject {
  /** The key that it is about, such as `services.web.logging`. The text begins with it. */
  readonly key?: string;
  readonly kind: WarningKind;
}

export type Warn = (at: Place, text: string, subject?: Subject) => void;

/** A user's value in a message. */
export const quote = (text: string): string => JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);
