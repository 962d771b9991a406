/** Which nodes a volume's files can be saved from. Pure. */
import { isReady } from '../readiness.js';
import { copyStateOf } from '../storage/current-copies.js';
import type { Lease } from '../types/coordination-v1.js';
import type { Node, PersistentVolume } from '../types/core-v1.js';
import { BackupError } from './resources.js';

/** In the request for an archive: `true` accepts a copy that may lack the last writes. */
export const OUTDATED_COPY_HEADER = 'skein-outdated-copy';

/** A volume whose node holds a snapshot of it for a backup. */
export interface HeldVolume {
  readonly volume: string;
  readonly alias: string;
}

export interface VolumeSource {
  readonly node: string;
  /** Set if the copy may lack the last writes; explains why no better source exists. */
  readonly warning?: string;
}

/**
 * Returns the sources in the order to try them: the node that wrote last, then the final copies of a volume that no
 * node holds. Other copies count only if that node was removed, because pods would then start from them too. Throws
 * {@link BackupError} if there is none.
 */
export function sourcesOf(volume: PersistentVolume, lease: Lease | undefined, nodes: readonly Node[]): VolumeSource[] {
  const nodeNamed = (name: string) => nodes.find(({ metadata }) => metadata.name === name);
  const isUp = (name: string) => isReady(nodeNamed(name));
  // A PersistentVolume that is being deleted stays in use for as long as its claim does.
  const { deletionTimestamp: _, ...metadata } = volume.metadata;
  const state = copyStateOf({ ...volume, metadata }, lease, isUp);
  if (!state) throw new BackupError("its volume is not one of skein's");
  const { writer, isHeld, current, outdated } = state;
  const copies = [...current, ...outdated.filter(isUp)];
  const warningOf = (node: string) =>
    `its node ${writer} was removed, so it was saved from the copy on ${node}, which may lack the last writes`;
  const sources = [
    ...[...[writer].filter(isUp), ...(isHeld || !lease ? [] : copies)].map((node) => ({ node })),
    ...(nodeNamed(writer) ? [] : copies).map((node) => ({ node, warning: warningOf(node) })),
  ];
  if (sources.length > 0) return sources;
  throw new BackupError(
    nodeNamed(writer)
      ? `its node ${writer} is not ready`
      : `its node ${writer} was removed, and no ready node has a copy`,
  );
}

/** Resolves with the first source that works. Throws the failure of the first if none does. */
export async function fromFirst<T>(
  sources: readonly VolumeSource[],
  save: (source: VolumeSource) => Promise<T>,
): Promise<{ readonly source: VolumeSource; readonly saved: T }> {
  const failures: unknown[] = [];
  for (const source of sources) {
    try {
      return { source, saved: await save(source) };
    } catch (error) {
      failures.push(error);
    }
  }
  throw failures[0];
}
