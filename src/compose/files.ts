/** The file system access that the translation needs. Paths are absolute. */

export interface FileFacts {
  readonly kind: 'file' | 'directory' | 'other';
  /** Permission bits. */
  readonly mode: number;
  /** `UID:GID`, where files have owners. */
  readonly owner?: string;
  /** The path with all symbolic links resolved. */
  readonly realPath: string;
}

export interface Files {
  /** Follows symbolic links; undefined when nothing is there. */
  stat(path: string): FileFacts | undefined;
  /** Reads at most `maxBytes` of the file. */
  read(path: string, maxBytes: number): Uint8Array;
  list(path: string): readonly string[];
  /** Whether no part of the file may appear in a message. */
  isSecret?(path: string): boolean;
}
