/**
 * The lists that clients are reading in chunks. A snapshot shares its objects with the store, so it is charged for
 * those that the store has replaced or deleted since. The least recently used snapshots go first.
 */
import type { KubeObject } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import type { Clock } from '../../../base/clock.js';
import { meterMemory, shareOf } from '../../../base/memory-budget.js';
import type { ObjectReader, StoreEvent } from '../../../store/object-store.js';
import { weightOf } from '../../../store/weight.js';
import { viewOf } from './view.js';

const REFERENCE_BYTES = 8;

interface Snapshot {
  readonly items: readonly KubeObject[];
  readonly stop: () => void;
  usedMs: number;
  bytes: number;
}

export class ListSnapshots {
  private readonly snapshots = new Map<string, Snapshot>();
  private bytes = 0;

  constructor(
    private readonly deps: { readonly store: ObjectReader; readonly clock: Clock },
    private readonly limits: { readonly snapshots: number; readonly snapshotTtlMs: number },
  ) {
    meterMemory('list_snapshots', () => this.bytes);
  }

  get(key: string): readonly KubeObject[] | undefined {
    return this.snapshots.get(key)?.items;
  }

  remember(key: string, items: readonly KubeObject[], of: ResourceRef, namespace: string | undefined): void {
    const snapshot = this.snapshots.get(key) ?? this.follow(key, items, of, namespace);
    snapshot.usedMs = this.deps.clock.monotonicMs();
    this.snapshots.delete(key);
    this.snapshots.set(key, snapshot);
    this.trim();
  }

  private follow(key: string, items: readonly KubeObject[], of: ResourceRef, namespace: string | undefined): Snapshot {
    const { store } = this.deps;
    const { revision } = store;
    const { group, resource } = viewOf(of)?.storage ?? of;
    const onEvents = (events: readonly StoreEvent[]) => {
      for (const { previous } of events) {
        if (previous && Number(previous.metadata.resourceVersion) <= revision)
          this.charge(snapshot, weightOf(previous));
      }
      this.trim();
    };
    const stop = store.watch(group, resource, namespace, revision, { onEvents, onEnd: () => this.forget(key) });
    const snapshot = { items, stop, usedMs: 0, bytes: 0 };
    this.charge(snapshot, items.length * REFERENCE_BYTES);
    return snapshot;
  }

  private charge(snapshot: Snapshot, bytes: number): void {
    snapshot.bytes += bytes;
    this.bytes += bytes;
  }

  private trim(): void {
    const horizonMs = this.deps.clock.monotonicMs() - this.limits.snapshotTtlMs;
    for (const [key, { usedMs }] of this.snapshots) {
      const fits = this.snapshots.size <= this.limits.snapshots && this.bytes <= shareOf('list_snapshots');
      if (fits && usedMs > horizonMs) return;
      this.forget(key);
    }
  }

  private forget(key: string): void {
    const snapshot = this.snapshots.get(key);
    if (!snapshot) return;
    this.snapshots.delete(key);
    this.bytes -= snapshot.bytes;
    snapshot.stop();
  }
}
