/** Errors and warnings about a Compose project, each with the file and line that caused it. */

export interface Place {
  /** As messages show it. */
  readonly file: string;
  /** From 1; 0 for the whole file. */
  readonly line: number;
}

export const located = ({ file, line }: Place, text: string): string =>
  `${line > 0 ? `${file}:${line}` : file}: ${text}`;

/** The message has one line for each problem. */
export class ComposeError extends Error {
  readonly code = 'ERR_COMPOSE';
}

export const errorAt = (at: Place, text: string): ComposeError => new ComposeError(located(at, text));

export type Warn = (at: Place, text: string) => void;

/** A user's value in a message. */
export const quote = (text: string): string => JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);
