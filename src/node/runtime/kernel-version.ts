import { release } from 'node:os';

/** Whether this machine's kernel is at least that version. */
export function hasKernel(major: number, minor: number): boolean {
  const [ownMajor = 0, ownMinor = 0] = release()
    .split('.', 2)
    .map((part) => Number.parseInt(part, 10));
  return ownMajor > major || (ownMajor === major && ownMinor >= minor);
}
