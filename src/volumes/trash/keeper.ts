/**
 * Runs the trash of this node: erases what is due, and reports what it holds in Events and metrics.
 * Administrators also see and handle unreferenced volumes here, as if they were entries.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Counter, Gauge, Metrics } from '../../base/metrics.js';
import { isStaged } from '../../api/storage/staging.js';
import type { ListedTrash } from '../../api/storage/trash.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import { eventOf } from './events.js';
import { originOf } from './origin.js';
import type { Entry } from './purge-plan.js';
import { awaitsReplacement } from './replacements.js';
import { Trash, type TrashChange } from './trash.js';
import { findUnreferenced, UNREFERENCED, type UnreferencedDeps } from './unreferenced.js';

export interface TrashKeeperDeps extends UnreferencedDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly events: EventRecorder;
}

const MAINTAIN_MS = 5_000;
/** An unreferenced volume gets an Event when two searches in a row find it. */
const SEARCH_MS = 60_000;
/** Staged data has no object while its restore runs, so it gets the Event after a day. */
const STAGED_SEARCHES = 24 * 60;
/** The retry delay after a failure, such as a pool that cannot be mounted. */
const RETRY_MS = 60_000;
/** A list waits this long for the sizes of new entries. */
const MEASURE_WAIT_MS = 3_000;

const isInPlace = ({ id, volume, reason }: Entry) => reason === UNREFERENCED && id === volume;

export class TrashKeeper implements Service {
  readonly name = 'volumes/trash';
  readonly trash: Trash;
  /** Entry sizes by id; undefined for an entry that could not be measured. */
  private readonly sizes = new Map<string, number | undefined>();
  private readonly gauges: { readonly entries: Gauge; readonly bytes: Gauge };
  private readonly purged: Counter;
  private cancel: Cancel | undefined;
  private measuring: Promise<void> | undefined;
  private isBusy = false;
  private retryAtMs = -Infinity;
  private searchAtMs = -Infinity;
  /** The entries that the last search found, by id, and how many consecutive searches found each. */
  private unreferenced = new Map<string, { readonly entry: Entry; readonly searches: number }>();

  constructor(
    private readonly deps: TrashKeeperDeps,
    private readonly node: string,
    retentionMs: number,
  ) {
    const { metrics, volumes } = deps;
    this.trash = new Trash(
      {
        ...deps,
        originOf: (name) => originOf(volumes.get('', name), deps.claims),
        awaitsReplacement: (entry) => awaitsReplacement(entry, deps, node),
        onChange: (change) => this.report(change),
      },
      retentionMs,
    );
    this.gauges = {
      entries: metrics.gauge('skein_volume_trash_entries', 'Volumes and snapshots in the trash, by cause', ['cause']),
      bytes: metrics.gauge('skein_volume_trash_bytes', 'Size of the files in the trash, by cause', ['cause']),
    };
    this.purged = metrics.counter('skein_volume_trash_purged_total', 'Entries erased from the trash, by reason', [
      'reason',
    ]);
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(MAINTAIN_MS, () => void this.maintain());
    return Promise.resolve();
  }

  /** Does not wait for an erasure, which may take minutes and is completed by the next agent. */
  async stop(): Promise<void> {
    this.cancel?.();
    if (this.isBusy || this.sizes.size === 0) return;
    await this.trash.saveAges().catch((error: unknown) => {
      this.deps.log.warn('failed to save the ages in the volume trash', { error: errorText(error) });
    });
  }

  /** The entries of the trash, and the unreferenced volumes. */
  async entries(): Promise<Entry[]> {
    return [...(await this.trash.list()), ...(await findUnreferenced(this.deps, this.node))];
  }

  /** See {@link Trash.restore}. */
  async restore(id: string, volume: string, bytes: number): Promise<boolean> {
    return this.trash.restore(await this.inTrash(id), volume, bytes);
  }

  /** See {@link Trash.purge}. */
  async purge(id: string): Promise<boolean> {
    return this.trash.purge(await this.inTrash(id));
  }

  volumeBytes(volume: string): Promise<number> {
    return this.deps.disk.volumeBytes(volume);
  }

  async list(): Promise<ListedTrash[]> {
    const entries = await this.entries();
    await new Promise<void>((resolve) => {
      const cancel = this.deps.clock.timer(MEASURE_WAIT_MS, resolve);
      void this.measure(entries).then(cancel).then(resolve);
    });
    return entries.map((entry) => {
      const { area: _, ...record } = entry;
      const usedBytes = this.sizes.get(record.id);
      const expiry = { expiresInMs: Math.max(0, this.trash.retentionMs - record.agedMs) };
      return {
        ...record,
        ...(usedBytes === undefined ? {} : { usedBytes }),
        ...(record.cause === 'deleted' && expiry),
      };
    });
  }

  /** Moves an unreferenced volume to the trash and returns its id there. Any other id stays as it is. */
  private async inTrash(id: string): Promise<string> {
    const entry = (await this.entries()).find((one) => one.id === id);
    if (!entry || !isInPlace(entry)) return id;
    return (await this.trash.put(entry.volume, entry))?.id ?? id;
  }

  private async search(): Promise<void> {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs < this.searchAtMs) return;
    this.searchAtMs = nowMs + SEARCH_MS;
    const found = (await findUnreferenced(this.deps, this.node)).map((entry) => ({
      entry,
      searches: (this.unreferenced.get(entry.id)?.searches ?? 0) + 1,
    }));
    this.unreferenced = new Map(found.map((one) => [one.entry.id, one]));
    for (const { entry, searches } of found)
      if (searches === (isStaged(entry.id) ? STAGED_SEARCHES : 2)) this.report({ type: 'unreferenced', entry });
  }

  private async maintain(): Promise<void> {
    const { clock, log } = this.deps;
    if (this.isBusy || clock.monotonicMs() < this.retryAtMs) return;
    this.isBusy = true;
    try {
      await this.trash.maintain();
      await this.search();
      const unreferenced = [...this.unreferenced.values()].map(({ entry }) => entry).filter(({ id }) => !isStaged(id));
      const entries = [...(await this.trash.list()), ...unreferenced];
      void this.measure(entries);
      for (const cause of ['deleted', 'set-aside']) {
        const sizes = entries.filter((entry) => entry.cause === cause).map(({ id }) => this.sizes.get(id) ?? 0);
        const bytes = sizes.reduce((sum, size) => sum + size, 0);
        this.gauges.entries.set(sizes.length, { cause });
        this.gauges.bytes.set(bytes, { cause });
      }
    } catch (error) {
      this.retryAtMs = clock.monotonicMs() + RETRY_MS;
      log.warn('failed to maintain the volume trash', { error: errorText(error) });
    } finally {
      this.isBusy = false;
    }
  }

  /** Measures each entry once, one at a time. Never rejects. */
  private measure(entries: readonly Entry[]): Promise<void> {
    const measureAll = async () => {
      const ids = new Set(entries.map(({ id }) => id));
      for (const id of this.sizes.keys()) if (!ids.has(id)) this.sizes.delete(id);
      for (const entry of entries) {
        if (this.sizes.has(entry.id)) continue;
        const counted = isInPlace(entry) ? this.deps.disk.volumeBytes(entry.volume) : this.trash.usedBytes(entry);
        const size = await counted.catch((error: unknown) => {
          this.deps.log.warn('failed to measure an entry of the trash', { id: entry.id, error: errorText(error) });
          return undefined;
        });
        this.sizes.set(entry.id, size);
      }
    };
    return (this.measuring ??= measureAll().finally(() => (this.measuring = undefined)));
  }

  /**
   * Records the Event on the Node, because the claim is usually gone. The owner of a claim that still exists is
   * notified too.
   */
  private report(change: TrashChange): void {
    const { node } = this;
    // Such an entry is about to be restored or purged.
    if (change.type === 'put' && change.entry.reason === UNREFERENCED) return;
    const { type, reason, message } = eventOf(change, node, this.trash.retentionMs);
    if (change.type === 'purged') this.purged.inc({ reason: change.reason });
    const { events } = this.deps;
    events.event({ apiVersion: 'v1', kind: 'Node', metadata: { name: node, uid: node } }, type, reason, message);
    const { cause, claim } = change.entry;
    if (change.type !== 'put' || cause !== 'set-aside' || !claim?.uid) return;
    const metadata = { namespace: claim.namespace, name: claim.name, uid: claim.uid };
    events.event({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata }, type, reason, message);
  }
}
