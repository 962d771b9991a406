import { accessSync, constants } from 'node:fs';
import { join } from 'node:path';

/** The first executable of this name on PATH, or else in one of the other directories. */
export function findProgram(name: string, otherDirectories: readonly string[] = []): string | undefined {
  return [...(process.env['PATH'] ?? '').split(':'), ...otherDirectories]
    .filter((directory) => directory !== '')
    .map((directory) => join(directory, name))
    .find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
