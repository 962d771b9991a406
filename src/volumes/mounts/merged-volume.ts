/**
 * Brings a project's files into a claim: what the project has changed since the last merge, unless a service has
 * changed it too. In that case nothing is changed. A merge can be interrupted at any step, and be followed by that of
 * any version. Another pod may use the claim meanwhile, and its write to a file in the moment of that file's
 * replacement is lost, as it would be to an editor.
 */
import { posix } from 'node:path';
import { DIRECTORY_MARK } from '../../api/skein/docker-annotations.js';
import { MERGE_RECORD, MERGE_REFUSED, type Merge } from '../../api/skein/merged-files.js';
import type { Pod } from '../../api/types/core-v1.js';
import { VolumeError } from '../volume-error.js';
import type { FilePayload } from './atomic-writer.js';
import { ClaimTree, type Owner } from './claim-tree.js';
import { joined } from './copied-volume.js';
import { isSame, parentsOf, planMerge, type Entry, type Version } from './merge-plan.js';
import { find, readRecord, sha256Of, writeRecord } from './merge-record.js';
import { namedOwner } from './named-owners.js';

const MAX_NAMED = 5;

/** The path at which the pod's containers see a path of the volume. */
function shownPath({ spec }: Pod, volume: string, path: string): string {
  const mount = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]
    .flatMap(({ volumeMounts = [] }) => volumeMounts)
    .find(({ name, subPath }) => name === volume && (!subPath || `${path}/`.startsWith(`${subPath}/`)));
  return mount ? posix.join(mount.mountPath, path.slice(mount.subPath?.length ?? 0)) : path;
}

function conflictText(pod: Pod, volume: string, paths: readonly string[]): string {
  const named = paths.slice(0, MAX_NAMED).map((path) => shownPath(pod, volume, path));
  const more = paths.length > MAX_NAMED ? ` and ${paths.length - MAX_NAMED} more` : '';
  return (
    `${MERGE_REFUSED}: both the project and a service have changed ${named.join(', ')}${more}. ` +
    'Choose the version to keep with x-skein: {on_conflict: project} or {on_conflict: service} on the mount'
  );
}

function ownersIn(pod: Pod, source: string): (path: string) => Owner | undefined {
  const { runAsUser, runAsGroup = -1 } = { ...pod.spec?.securityContext, ...pod.spec?.containers[0]?.securityContext };
  const named = (path: string) => namedOwner(pod, `${source}/${path}`, (text) => new VolumeError(text));
  return (path) => named(path) ?? named('') ?? (runAsUser === undefined ? undefined : [runAsUser, runAsGroup]);
}

/** Resolves with the reason if it refuses. Merges into one claim must not overlap. */
export async function mergeFiles(
  root: string,
  pod: Pod,
  { source, target, choice }: Merge,
  payload: ReadonlyMap<string, FilePayload>,
): Promise<string | undefined> {
  const tree = new ClaimTree(root);
  const all = [...joined(payload)].filter(([path]) => path !== MERGE_RECORD);
  const isMark = (path: string) => posix.basename(path) === DIRECTORY_MARK;
  const contents = new Map(all.filter(([path]) => !isMark(path)));
  const wanted = new Map<string, Version>();
  for (const [path, { data, mode }] of contents)
    wanted.set(path, { sha256: sha256Of(data), bytes: data.length, mode: mode & 0o777 });
  const service = pod.spec?.containers[0]?.name ?? '';
  const digest = sha256Of(JSON.stringify([[...wanted], all.map(([path]) => path)]));
  const record = await readRecord(tree);
  if (record?.merged.get(service) === digest) return undefined;

  const entries: Entry[] = [];
  for (const path of new Set([...wanted.keys(), ...(record?.files.keys() ?? [])])) {
    const [known, version] = [record?.files.get(path) ?? [null], wanted.get(path) ?? null];
    entries.push({ path, known, wanted: version, found: await find(tree, path, [...known, version]) });
  }
  const { removals, writes, modes, conflicts } = planMerge(entries, choice, record === undefined);
  if (conflicts.length > 0) return conflictText(pod, target, conflicts);

  const merged = new Map(record?.merged);
  merged.delete(service);
  const changed = new Set([...removals, ...writes]);
  const either = ({ path, known, wanted: version }: Entry) =>
    changed.has(path) && !known.some((one) => isSame(one, version)) ? [...known, version] : known;
  await writeRecord(tree, { merged, files: new Map(entries.map((one) => [one.path, either(one)])) });

  const ownerOf = ownersIn(pod, source);
  const directories = new Set(all.flatMap(([path]) => parentsOf(path)));
  for (const path of removals) await tree.remove(path);
  for (const path of [...new Set(removals.flatMap(parentsOf))].sort().reverse())
    if (!directories.has(path)) await tree.removeIfEmpty(path);
  const marks = all.filter(([path]) => isMark(path) && path !== DIRECTORY_MARK);
  for (const [path, { mode }] of marks.toSorted(([a], [b]) => a.length - b.length))
    await tree.makeDirectory(posix.dirname(path), (mode & 0o777) | 0o700, ownerOf);
  for (const [path, { data, mode }] of contents) {
    if (changed.has(path)) await tree.write(path, data, mode & 0o777, ownerOf, !modes.has(path));
    else if (modes.has(path)) await tree.setMode(path, mode & 0o777);
  }
  const files = new Map(Array.from(wanted, ([path, version]) => [path, [version]]));
  await writeRecord(tree, { merged: merged.set(service, digest), files });
  return undefined;
}
