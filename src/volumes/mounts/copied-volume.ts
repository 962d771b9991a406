/**
 * A projected volume as plain files that its pod may change. It is written once, before any container has it, and never
 * touched again.
 */
import { chmod, chown, lstat, mkdir, rename, rm } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { DIRECTORY_MARK, FILE_PART } from '../../api/skein/docker-annotations.js';
import { unlessMissing } from '../../base/expected-errors.js';
import type { Pod } from '../../api/types/core-v1.js';
import { writeWithMode, type FilePayload } from './atomic-writer.js';
import { namedOwner } from './named-owners.js';
import { relativeSegments } from '../safe-paths.js';
import { VolumeError } from '../volume-error.js';

/** Files that came in parts as whole ones. */
export function joined(payload: ReadonlyMap<string, FilePayload>): Map<string, FilePayload> {
  const files = new Map(payload);
  for (const [name, first] of files) {
    const parts = [first.data];
    for (let next; (next = files.get(name + FILE_PART + parts.length)); parts.push(next.data))
      files.delete(name + FILE_PART + parts.length);
    if (parts.length > 1) files.set(name, { ...first, data: Buffer.concat(parts) });
  }
  return files;
}

/**
 * The last part of `path` is the volume's name. A file belongs to the owner that the pod names for it, or else to the
 * user that its first container runs as, if the pod names one.
 */
export async function copyOnce(
  path: string,
  pod: Pod,
  payload: () => Promise<ReadonlyMap<string, FilePayload> | undefined>,
): Promise<void> {
  if (await lstat(path).catch(unlessMissing)) return;
  const { spec } = pod;
  const { runAsUser, runAsGroup = -1 } = { ...spec?.securityContext, ...spec?.containers[0]?.securityContext };
  const fresh = `${path}.new`;
  await rm(fresh, { recursive: true, force: true });
  await mkdir(fresh, { recursive: true });
  const made = new Set<string>();
  for (const [name, { data, mode }] of joined((await payload()) ?? new Map())) {
    const segments = relativeSegments(name);
    if (!segments?.length) throw new VolumeError(`invalid path: must be relative and not contain '..': ${name}`);
    const file = join(fresh, ...segments);
    await mkdir(dirname(file), { recursive: true, mode: 0o755 });
    const isMark = segments.at(-1) === DIRECTORY_MARK;
    await (isMark ? chmod(dirname(file), (mode & 0o777) | 0o700) : writeWithMode(file, data, mode & 0o777));
    for (let count = segments.length - Number(isMark); count > 0; count--)
      made.add(join(fresh, ...segments.slice(0, count)));
  }
  for (const one of process.geteuid?.() === 0 ? made : []) {
    const named = namedOwner(pod, join(basename(path), relative(fresh, one)), (text) => new VolumeError(text));
    if (named) await chown(one, ...named);
    else if (runAsUser !== undefined) await chown(one, runAsUser, runAsGroup);
  }
  await chmod(fresh, 0o777);
  await rename(fresh, path);
}
