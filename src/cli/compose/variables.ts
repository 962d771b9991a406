/** `-e NAME` without a value, for `run` and `exec`. */
import type { Project } from '../../compose/read/project.js';

/** Gives each such flag the value that the project has for the name: from the shell, or else from its `.env`. */
export const withProjectValues = (flags: readonly string[] = [], project: Project | undefined): string[] =>
  flags.map((text) => {
    const value = text.includes('=') ? undefined : project?.lookup(text);
    return value === undefined ? text : `${text}=${value}`;
  });
