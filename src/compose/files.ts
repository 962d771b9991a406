/** All that the translation needs of the disk. Paths are absolute. */

export interface FileFacts {
  readonly kind: 'file' | 'directory' | 'other';
  /** Permission bits. */
  readonly mode: number;
  /** The path with all symbolic links resolved. */
  readonly realPath: string;
}

export interface Files {
  /** Follows symbolic links; undefined when nothing is there. */
  stat(path: string): FileFacts | undefined;
  /** At most `maxBytes` of the file. */
  read(path: string, maxBytes: number): Uint8Array;
  list(path: string): readonly string[];
}
