/**
 * A project is read with POSIX paths on every system. On Windows, `C:\shop` is written `/C:/shop` meanwhile, and
 * `\\server\share` is written `/UNC:/server/share`. Pure.
 */

export const isWindowsPath = (portable: string): boolean => /^\/(?:[A-Za-z]|UNC):(?:\/|$)/.test(portable);

/** For a path that a user of Windows wrote. A relative one stays relative. */
export function portablePath(path: string): string {
  const slashed = path.replaceAll('\\', '/');
  if (/^[A-Za-z]:\//.test(slashed)) return `/${slashed.charAt(0).toUpperCase()}${slashed.slice(1)}`;
  return path.startsWith('\\\\') ? `/UNC:${slashed.slice(1)}` : slashed;
}

/** A path of any other system is returned as it is. */
export function nativePath(portable: string): string {
  if (!isWindowsPath(portable)) return portable;
  const path = portable.startsWith('/UNC:') ? `/${portable.slice('/UNC:'.length)}` : portable.slice(1);
  return (path.endsWith(':') ? `${path}/` : path).replaceAll('/', '\\');
}

/** A path as it was written in `directory`, whose system decides what a backslash means. */
export const pathWrittenIn = (directory: string, path: string): string =>
  isWindowsPath(directory) ? portablePath(path) : path;
