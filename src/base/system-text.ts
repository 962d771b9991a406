const FILE_FAULTS: Readonly<Record<string, string>> = {
  ENOENT: 'no such file or directory',
  EACCES: 'permission denied',
  EEXIST: 'file exists',
  EISDIR: 'is a directory',
  ENOTDIR: 'not a directory',
};

/** The words for an `errno` of a file operation: `open web.yaml: no such file or directory`. */
export function systemText(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { code, path, syscall } = error as NodeJS.ErrnoException;
  const words = code === undefined ? undefined : FILE_FAULTS[code];
  if (words !== undefined && path !== undefined) return `${syscall ?? 'open'} ${path}: ${words}`;
  return (error.message || error.name).split('\n')[0] ?? error.name;
}
