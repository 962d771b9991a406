/**
 * How a client copies files into a claim of its namespace. It marks the claim, mounts it in a pod that never starts
 * (`skein.dev/inspect-image`), and executes {@link IMPORT_COMMAND} in that pod. The kubelet carries the command out
 * itself, so the image needs no program, and the client needs only the right to `pods/exec`.
 *
 * The command's second word is an {@link ImportRequest} in JSON. Its output is a line with an {@link ImportReply} every
 * few seconds, and the last line has the result.
 */
import { INSPECT_IMAGE } from '../skein/image-settings.js';
import type { PersistentVolumeClaim, Pod } from '../types/core-v1.js';

/** On a claim, with any value: its files are not complete, and no pod that runs a program can mount it. */
export const IMPORT_MARK = 'skein.dev/import';
export const IMPORT_COMMAND = 'skein-import';
export const MAX_HIDDEN_PATHS = 1_000;

export const importMarkOf = ({ metadata }: PersistentVolumeClaim): string | undefined =>
  metadata.annotations?.[IMPORT_MARK];

export const neverStarts = ({ metadata }: Pod): boolean => metadata.annotations?.[INSPECT_IMAGE] === 'true';

/** Equal trees have equal checksums on every file system. */
export interface TreeDigest {
  /** The number of entries below the root. */
  readonly entries: number;
  /** SHA-256 of names, types, link targets, sizes, modification times and data. */
  readonly contents: string;
  /** SHA-256 of owners, modes and extended attributes. */
  readonly attributes: string;
}

export interface ImportResults {
  /** The space that the volume's machine has for more files. */
  readonly room: { readonly bytes: number };
  /** Unpacks the tar archive on standard input into an empty directory. The notes say what could not be kept. */
  readonly load: { readonly notes: readonly string[] };
  readonly digest: TreeDigest;
  /** Waits until another machine has all that the volume has now. */
  readonly replicate: { readonly state: 'copied' | 'local' | 'no-machine' | 'refused' };
}

export interface ImportRequest<A extends keyof ImportResults = keyof ImportResults> {
  readonly action: A;
  readonly claim: string;
  /** A directory of the volume. The default is its root. */
  readonly path?: string;
  /** Directories below `path` that a digest leaves out. */
  readonly hidden?: readonly string[];
}

export interface ImportReply<A extends keyof ImportResults = keyof ImportResults> {
  /** The bytes that a digest has read so far. */
  readonly bytes?: number;
  readonly result?: ImportResults[A];
}
