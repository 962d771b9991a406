/** Files of the project as Secrets, and the volume that puts them together again. */
import { posix } from 'node:path';
import { compareText } from '../../base/text-order.js';
import { DIRECTORY_MARK, FILE_PART } from '../../api/skein/docker-annotations.js';
import type { KeyToPath, Volume, VolumeProjection } from '../../api/types/core-v1.js';
import { MAX_DEPTH } from '../read/budget.js';
import { ciphertextWarning, sopsFormatOf } from '../read/sops-format.js';
import type { Context, Draft } from './draft.js';
import type { Field } from './field.js';
import { templateOf } from '../../api/pod-template.js';

/** Just below the 1 MiB that one object may hold. */
const MAX_OBJECT_BYTES = 1_000_000;
export const MAX_PROJECT_BYTES = 16 * 1024 * 1024;
const MAX_ENTRIES = 1_000;
const TOO_MUCH = 'put the files into the image, or copy data into a volume with skein up --import';
const LEFT_OUT = new Set(['.git', '.gitkeep', '.keep', '.DS_Store']);

export interface ProjectFile {
  /** The path within the volume. */
  readonly path: string;
  readonly content: Buffer;
  readonly mode: number;
}

export function readContent({ files, room, project }: Context, path: string, field: Field): Buffer {
  const kind = files.stat(path)?.kind;
  if (kind !== 'file') throw field.error(`${path} ${kind ? 'is not a regular file' : 'does not exist'}`);
  // A read takes as much memory as it may return.
  const start = Buffer.from(files.read(path, MAX_OBJECT_BYTES + 1));
  const content = needsParts(start) ? Buffer.from(files.read(path, room.bytes + 1)) : start;
  if (content.length > room.bytes)
    throw field.error(`with ${path} the project mounts more than 16 MiB of files; ${TOO_MUCH}`);
  room.bytes -= content.length;
  if (!project.commit && sopsFormatOf(content)) field.warn(ciphertextWarning(posix.relative(project.directory, path)));
  return content;
}

/**
 * The innermost directories of a tree without files. Undefined if {@link readDirectory} would find a file, or refuse
 * the directory.
 */
export function skeletonOf({ files }: Context, directory: string): string[] | undefined {
  const leaves = new Set<string>();
  const root = `${files.stat(directory)?.realPath}/`;
  let entries = 0;
  const isFilled = (path: string, depth: number): boolean =>
    depth > MAX_DEPTH ||
    files.list(path).some((name) => {
      if (LEFT_OUT.has(name) || (depth === 0 && name === '.gitignore')) return false;
      if (++entries > MAX_ENTRIES) return true;
      const facts = files.stat(posix.join(path, name));
      if (!facts?.realPath.startsWith(root)) return false;
      if (facts.kind !== 'directory') return facts.kind === 'file';
      leaves.add(posix.join(path, name)).delete(path);
      return isFilled(posix.join(path, name), depth + 1);
    });
  return isFilled(directory, 0) ? undefined : [...leaves].sort();
}

/**
 * The files below a directory, except the `skipped` paths. Symbolic links are followed as long as they stay inside it.
 * A directory that is empty, or that every user may write to, has a {@link DIRECTORY_MARK}.
 */
export function readDirectory(
  context: Context,
  directory: string,
  field: Field,
  skipped: readonly string[],
): ProjectFile[] {
  const { files } = context;
  const root = `${files.stat(directory)?.realPath}/`;
  const found: ProjectFile[] = [];
  let entries = 0;
  const walk = (below: string, depth: number): void => {
    if (depth > MAX_DEPTH)
      throw field.error(`${directory} is nested deeper than ${MAX_DEPTH} levels, or its symbolic links form a cycle`);
    for (const name of files.list(posix.join(directory, below)).toSorted(compareText)) {
      if (name === '.git') field.warn(`${posix.join(below, name)} is left out of the copy`);
      if (LEFT_OUT.has(name)) continue;
      if (++entries > MAX_ENTRIES) throw field.error(`${directory} has more than ${MAX_ENTRIES} files; ${TOO_MUCH}`);
      const path = posix.join(below, name);
      const full = posix.join(directory, below, name);
      if (skipped.includes(full)) continue;
      const facts = files.stat(full);
      if (!facts?.realPath.startsWith(root) || facts.kind === 'other')
        field.warn(`${path} is left out: it is not a regular file inside the directory`);
      else if (facts.kind === 'directory') {
        const before = found.length;
        walk(path, depth + 1);
        if (found.length === before || facts.mode & 0o002)
          found.push({ path: posix.join(path, DIRECTORY_MARK), content: Buffer.alloc(0), mode: facts.mode | 0o755 });
      } else found.push({ path, content: readContent(context, full, field), mode: facts.mode });
    }
  };
  walk('', 0);
  return found;
}

export const needsParts = (content: Buffer): boolean => content.length > MAX_OBJECT_BYTES;

/** The kubelet joins them again in a volume that is copied once. */
const partsOf = ({ path, content, mode }: ProjectFile): ProjectFile[] =>
  Array.from({ length: Math.ceil(content.length / MAX_OBJECT_BYTES) || 1 }, (_, index) => ({
    path: index === 0 ? path : path + FILE_PART + index,
    content: content.subarray(index * MAX_OBJECT_BYTES, (index + 1) * MAX_OBJECT_BYTES),
    mode,
  }));

function inChunks(files: readonly ProjectFile[]): ProjectFile[][] {
  const chunks: ProjectFile[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const file of files) {
    if (bytes + file.content.length > MAX_OBJECT_BYTES) {
      chunks.push([]);
      bytes = 0;
    }
    chunks.at(-1)?.push(file);
    bytes += file.content.length;
  }
  return chunks;
}

/** The umask of a checkout decides these bits, and Git does not keep them. */
const WRITABLE_BY_OTHERS = 0o022;

/** The deployed items of an object, if they differ from these only in who else may write. */
function deployedItems({ context }: Draft, name: string, items: KeyToPath[]): KeyToPath[] | undefined {
  const essence = (all: readonly KeyToPath[] = []) =>
    JSON.stringify(all.map(({ key, path, mode = 0 }) => [key, path, mode & ~WRITABLE_BY_OTHERS]));
  const deployed = (context.options.existing ?? [])
    .flatMap((one) => templateOf(one)?.spec?.volumes ?? [])
    .flatMap(({ projected }) => projected?.sources ?? [])
    .flatMap(({ secret }) => secret ?? [])
    .find((one) => one.name === name && essence(one.items) === essence(items));
  return deployed && items.map((item, index) => ({ ...item, mode: deployed.items?.[index]?.mode ?? 0 }));
}

/** With `keepsModes`, for files that nobody can write to, another checkout of the same files is no change. */
export function projectedFiles(draft: Draft, files: readonly ProjectFile[], keepsModes = false): Omit<Volume, 'name'> {
  const sources = inChunks(files.flatMap(partsOf)).map((chunk): VolumeProjection => {
    const data: Record<string, string> = {};
    const own = chunk.map(({ path, content: bytes, mode }, index): KeyToPath => {
      const key = `${index}-${posix
        .basename(path)
        .replaceAll(/[^\w.-]/g, '_')
        .slice(0, 40)}`;
      data[key] = bytes.toString('base64');
      return { key, path, mode };
    });
    const name = draft.addData('files', data);
    const items = (keepsModes && deployedItems(draft, name, own)) || own;
    return { secret: { name, items } };
  });
  return { projected: { sources } };
}
