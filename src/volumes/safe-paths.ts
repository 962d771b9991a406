/**
 * Names and paths from API objects, parsed before they become part of a path on this machine: stored objects may be
 * invalid. Pure.
 */
import { VolumeError } from './volume-error.js';

const shown = (text: string) => JSON.stringify(text.slice(0, 300));

/** One component of a path. Throws {@link VolumeError}. */
export function pathSegment(what: string, name: string): string {
  if (name === '' || name === '.' || name === '..' || /[/\p{Cc}]/u.test(name)) {
    throw new VolumeError(`invalid ${what} ${shown(name)}`);
  }
  return name;
}

/** The components of a path that stays below where it starts; undefined for any other. */
export function relativeSegments(path: string): string[] | undefined {
  const segments = path.split('/').filter((segment) => segment !== '' && segment !== '.');
  return path.startsWith('/') || path.includes('\0') || segments.includes('..') ? undefined : segments;
}
