/** The simulated disks of several volumes as one pool, which can hang or be unreadable. */
import type { ReplicaDisk, SnapshotStore } from '../../src/volumes/replicated/replica-disk.js';
import { FREE_BYTES, type SimSnapshotDisk } from './sim-snapshot-disk.js';

export interface SimPoolDeps {
  /** Throws if the pool cannot be read. */
  readonly diskOf: (volume?: string) => SimSnapshotDisk;
  readonly isReadOnly: () => boolean;
  readonly writtenBytes: () => number;
}

export function simReplicaPool({ diskOf, isReadOnly, writtenBytes }: SimPoolDeps): ReplicaDisk & SnapshotStore {
  const pool: ReplicaDisk & SnapshotStore = {
    snapshots: () => Promise.resolve(pool),
    pins: async (volume) => diskOf(volume).pins(),
    freeBytes: () => Promise.resolve(FREE_BYTES),
    isReadOnly: () => Promise.resolve(isReadOnly()),
    probe: async (writes) => diskOf().probe(writes),
    writeProgress: () => writtenBytes,
    list: async (volume) => diskOf(volume).list(),
    hasVolume: async (volume) => diskOf(volume).hasVolume(),
    isAllIn: async (volume, snapshot) => diskOf(volume).isAllIn(snapshot),
    lineageOf: async (volume) => diskOf(volume).lineageOf(),
    saveLineage: async (volume, lineage) => diskOf(volume).saveLineage(volume, lineage),
    restore: async (volume, from) => diskOf(volume).restore(volume, from),
    removeVolume: async (...args) => diskOf(args[0]).removeVolume(...args),
    removeSnapshot: async (...args) => diskOf(args[0]).removeSnapshot(...args),
    hasChanged: async (volume, since) => diskOf(volume).hasChanged(volume, since),
    send: async (volume, number, base) => diskOf(volume).send(volume, number, base),
    receive: async (...args) => diskOf(args[0]).receive(...args),
    shed: (volume, keep) => diskOf(volume).prune(volume, keep, 1),
    prune: async (...args) => diskOf(args[0]).prune(...args),
    stage: async ({ volume, number }, stream) => diskOf(volume).stage(number, stream),
    take: (volume, number) => pool.takeTogether([{ volume, number }]),
    takeTogether: (set) => atOnce(() => set.map(({ volume, number }) => diskOf(volume).taking(number))),
    commit: (set) => atOnce(() => set.map(({ volume, number }) => diskOf(volume).committing(number))),
  };
  const atOnce = async (prepare: () => (() => void)[]) => diskOf().change(() => prepare().forEach((apply) => apply()));
  return pool;
}
