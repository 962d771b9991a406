/** The archives of volumes and paths on a user's disk, as the commands that save and load them see them. */

export const TAR = '.tar';

export interface Entry {
  readonly name: string;
  /** Set for the archive of a path of a machine. */
  readonly place?: { readonly namespace: string; readonly node: string; readonly path: string };
}

export interface ArchiveSink {
  /** The file that an archive of this name goes to. */
  fileOf(name: string): string;
  isTaken(name: string): boolean;
  /** Keeps nothing of an archive that fails. */
  add(entry: Entry, content: AsyncIterable<Uint8Array>): Promise<void>;
}

export interface SavedArchive extends Entry {
  /** At least the length of the archive. */
  readonly bytes: number;
  read(): AsyncIterable<Uint8Array>;
}
