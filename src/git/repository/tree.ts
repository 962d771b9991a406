/** A commit's files as a file system that contains nothing else. Pure. */
import { posix } from 'node:path';
import type { FileFacts, Files } from '../../compose/files.js';
import { ComposeError, quote } from '../../compose/problems.js';

export interface Directory {
  readonly kind: 'directory';
  readonly entries: ReadonlyMap<string, Entry>;
}

export interface File {
  readonly kind: 'file';
  readonly mode: number;
  readonly content: Buffer;
  /** For a file that was decrypted: the texts that no log may show. */
  readonly secrets?: readonly string[];
  /** Why it could not be decrypted. That matters only if it is read. */
  readonly error?: string;
  /** In a preview: it stands for production's file of variables, which is not to be read. */
  readonly isWithheld?: true;
  /** In a preview: it has taken the place of production's file. */
  readonly isForPreview?: true;
}

export type Entry =
  Directory | File | { readonly kind: 'link'; readonly target: string } | { readonly kind: 'submodule' };

/** For the targets of all links on one path together. */
const MAX_LINK_CHARACTERS = 1_024;
const LFS_POINTER = 'version https://git-lfs.github.com/spec/';

export const submoduleError = (path: string) =>
  new ComposeError(`${quote(path)} is a submodule, which is not supported`);

export const withheldError = (path: string) =>
  new ComposeError(
    `${quote(path)} has production's values, which a preview does not get; commit ${quote(`${path}.preview`)} with its own, or empty`,
  );

export function contentOf({ content, error, isWithheld }: File, path: string): Buffer {
  if (isWithheld) throw withheldError(path);
  const advice = 'if the application decrypts it itself, give skein git add --keep-encrypted with its path';
  if (error !== undefined) throw new ComposeError(`${quote(path)} cannot be decrypted: ${error}; ${advice}`);
  if (content.toString('latin1', 0, LFS_POINTER.length) === LFS_POINTER)
    throw new ComposeError(`${quote(path)} is in Git LFS, which is not supported`);
  return content;
}

/** Every method throws a {@link ComposeError} for a path or link that leads out of the repository. */
export class TreeFiles implements Files {
  /** The secrets in the decrypted files that have been read. */
  readonly secrets = new Set<string>();

  private readonly added = new Map<string, File>();

  /** `top` is the absolute path at which the repository appears. */
  constructor(
    private readonly root: Directory,
    readonly top: string,
  ) {}

  /** The file is there for whoever names its path, but a copy of its directory does not get it. */
  add(path: string, file: File): void {
    this.added.set(path, file);
  }

  isSecret(path: string): boolean {
    const entry = this.find(path)?.entry;
    return entry?.kind === 'file' && entry.secrets !== undefined;
  }

  find(path: string): { readonly entry: File | Directory; readonly realPath: string } | undefined {
    const added = this.added.get(path);
    if (added) return { entry: added, realPath: path };
    const relative = posix.relative(this.top, path);
    const leaves = () => new ComposeError(`${quote(relative)} leads out of the repository`);
    const ahead = relative.split('/').reverse();
    const trail: { name: string; entry: File | Directory }[] = [];
    const realPath = () => trail.map(({ name }) => name).join('/');
    for (let links = 0, name = ahead.pop(); name !== undefined; name = ahead.pop()) {
      const parent = trail.at(-1)?.entry ?? this.root;
      if (parent.kind !== 'directory') return undefined;
      if (name === '..' && !trail.pop()) throw leaves();
      if (/^\.{0,2}$/.test(name)) continue;
      const entry = parent.entries.get(name);
      if (!entry) return undefined;
      if (entry.kind === 'submodule') throw submoduleError(posix.join(realPath(), name));
      if (entry.kind !== 'link') trail.push({ name, entry });
      else if (entry.target.startsWith('/')) throw leaves();
      else if ((links += entry.target.length + 1) > MAX_LINK_CHARACTERS)
        throw new ComposeError(`${quote(relative)} is a loop of symbolic links`);
      else ahead.push(...entry.target.split('/').reverse());
    }
    return { entry: trail.at(-1)?.entry ?? this.root, realPath: posix.join(this.top, realPath()) };
  }

  stat(path: string): FileFacts | undefined {
    const found = this.find(path);
    if (!found) return undefined;
    const { entry, realPath } = found;
    return { kind: entry.kind, mode: entry.kind === 'file' ? entry.mode : 0o755, realPath };
  }

  read(path: string, maxBytes: number): Buffer {
    const entry = this.find(path)?.entry;
    const shown = posix.relative(this.top, path);
    if (entry?.kind !== 'file') throw new ComposeError(`${quote(shown)} is not a file in the repository`);
    for (const secret of entry.secrets ?? []) this.secrets.add(secret);
    return contentOf(entry, shown).subarray(0, maxBytes);
  }

  list(path: string): string[] {
    const entry = this.find(path)?.entry;
    return entry?.kind === 'directory' ? [...entry.entries.keys()] : [];
  }
}
