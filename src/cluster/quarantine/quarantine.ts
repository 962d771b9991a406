/**
 * Keeps this peer's view of the quarantine records, and the records themselves up to date: it publishes those that the
 * watchdog left on this machine, notices when an object is changed or deleted, and keeps a Warning Event for as long as
 * a record has an effect. Every peer does this, also in safe mode; all writes are idempotent.
 */
import { rfc3339 } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Gauge } from '../../base/metrics.js';
import { isAlreadyExists, isNamespaceTerminating, isNotFound } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { CONFIGMAPS, EVENTS, type ResourceRef } from '../../api/resource.js';
import type { ConfigMap, Event } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../client/controller.js';
import { Informer } from '../../client/informer.js';
import type { WorkItem } from '../../client/supervisor.js';
import type { PendingRecords } from './pending-records.js';
import { fromConfigMap, RECORD_LABEL, RECORD_NAMESPACE, toConfigMap, type QuarantineRecord } from './record.js';
import { fingerprintOf, hasExpired, isUnchanged, QuarantineRules } from './rules.js';

const RECHECK_MS = 5_000;

export interface QuarantineDeps extends Omit<ControllerDeps, 'supervisor'> {
  readonly client: Client;
  readonly files: Pick<PendingRecords, 'remove'>;
}

export class Quarantine implements Service {
  readonly name = 'quarantine';
  private readonly maps: Informer<ConfigMap>;
  private readonly controller: Controller;
  private readonly unpublished: Map<string, QuarantineRecord>;
  /** Records whose ConfigMaps are gone, until their Events are too. */
  private readonly removed = new Map<string, QuarantineRecord>();
  private readonly gauge: Gauge;
  private rules: QuarantineRules;

  constructor(
    private readonly deps: QuarantineDeps,
    private readonly node: string,
    unpublished: readonly QuarantineRecord[],
  ) {
    this.unpublished = new Map(unpublished.map((record) => [record.name, record]));
    this.rules = new QuarantineRules(unpublished, deps.clock.nowMs());
    this.gauge = deps.metrics.gauge('skein_quarantines', 'Quarantine records that cause work to be skipped');
    this.maps = new Informer(deps, CONFIGMAPS, { namespace: RECORD_NAMESPACE, labelSelector: RECORD_LABEL });
    this.controller = new Controller(deps, { name: this.name, waitFor: [], reconcile: (name) => this.reconcile(name) });
  }

  /** Resolves when the records in this peer's store are known, so it must start before any supervised work. */
  async start(): Promise<void> {
    this.maps.addHandler({
      onUpsert: ({ metadata: { name } }) => {
        if (this.unpublished.delete(name)) this.deps.files.remove(name);
        this.changed(name);
      },
      onDelete: (map) => {
        const record = fromConfigMap(map);
        if (record) this.removed.set(record.name, record);
        this.changed(map.metadata.name);
      },
    });
    await this.maps.start();
    await this.maps.synced;
    this.refresh();
    for (const name of this.unpublished.keys()) this.controller.queue.add(name);
    await this.controller.start();
  }

  async stop(): Promise<void> {
    await this.maps.stop();
    await this.controller.stop();
  }

  skips(item: WorkItem): boolean {
    return this.rules.records.length > 0 && this.rules.skips(item, this.deps.clock.nowMs());
  }

  /** Lines for `skein status`. */
  warnings(): string[] {
    const nowMs = this.deps.clock.nowMs();
    return this.rules.records.flatMap((record) => this.rules.explain(record, nowMs));
  }

  private changed(name: string): void {
    this.refresh();
    this.controller.queue.add(name);
  }

  private refresh(): void {
    const stored = this.maps
      .list()
      .flatMap((map) => fromConfigMap(map) ?? [])
      // If this thread runs, its own suspicion is over.
      .filter(({ state, node }) => state !== 'suspected' || node !== this.node);
    this.rules = new QuarantineRules([...stored, ...this.unpublished.values()], this.deps.clock.nowMs());
    this.count();
  }

  private count(): void {
    const nowMs = this.deps.clock.nowMs();
    this.gauge.set(this.rules.records.filter((record) => this.rules.explain(record, nowMs).length > 0).length);
  }

  private async reconcile(name: string): Promise<ReconcileResult | void> {
    const { client, clock } = this.deps;
    const unpublished = this.unpublished.get(name);
    if (unpublished) return tolerating(isAlreadyExists, client.create(CONFIGMAPS, toConfigMap(unpublished)));
    const map = this.maps.get(RECORD_NAMESPACE, name);
    const record = map && fromConfigMap(map);
    if (!record) {
      const removed = this.removed.get(name);
      if (removed) await this.showEvent(removed, '');
      this.removed.delete(name);
      return;
    }
    if (hasExpired(record, clock.nowMs()) || this.isRefuted(record))
      return tolerating(isNotFound, client.delete(CONFIGMAPS, RECORD_NAMESPACE, name));
    const next = await this.withObjectState(record);
    if (next !== record) {
      const { metadata, data = {} } = toConfigMap(next);
      await client.update(CONFIGMAPS, { ...map, metadata: { ...map.metadata, ...metadata }, data });
      return;
    }
    this.count();
    await this.showEvent(record, this.rules.explain(record, clock.nowMs()).join('; '));
    return { requeueAfterMs: RECHECK_MS };
  }

  /**
   * Whether the record suspects this thread of not yielding. The watchdog withdraws it too, but only once, and through
   * peers that it may not reach. After a restart, the suspicion stands until the conviction is stored.
   */
  private isRefuted({ state, node, cause }: QuarantineRecord): boolean {
    return state === 'suspected' && node === this.node && cause === 'cpu' && this.unpublished.size === 0;
  }

  /** The same record if nothing is new about its object. */
  private async withObjectState(record: QuarantineRecord): Promise<QuarantineRecord> {
    const { object: resource, state } = record;
    if (!resource || state !== 'quarantined') return record;
    const object = await this.read(resource, resource.namespace, resource.name);
    if (object?.metadata.uid !== resource.uid) return { ...record, state: 'deleted' };
    const subject = { resource, object };
    if (!isUnchanged(record, subject)) return { ...record, state: 'changed' };
    return record.fingerprint === undefined ? { ...record, fingerprint: fingerprintOf(subject) } : record;
  }

  /** An empty message removes the Event. One that has reached its time to live is created again. */
  private async showEvent(record: QuarantineRecord, message: string): Promise<void> {
    if (record.state === 'suspected') return;
    const { client, clock } = this.deps;
    const wanted = eventOf(record, message, clock.nowMs());
    const { namespace = '', name = '' } = wanted.metadata;
    const present = await this.read(EVENTS, namespace, name);
    if ((present?.message ?? '') === message) return;
    if (message === '') await tolerating(isNotFound, client.delete(EVENTS, namespace, name));
    else if (present) await client.update(EVENTS, { ...wanted, metadata: present.metadata });
    else {
      const isExpected = (error: unknown) =>
        isAlreadyExists(error) || isNotFound(error) || isNamespaceTerminating(error);
      await tolerating(isExpected, client.create(EVENTS, wanted));
    }
  }

  private async read<T extends KubeObject>(resource: ResourceRef<T>, namespace: string, name: string) {
    try {
      return await this.deps.client.get<T>(resource, namespace, name);
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  }
}

async function tolerating(isExpected: (error: unknown) => boolean, write: Promise<unknown>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!isExpected(error)) throw error;
  }
}

function eventOf({ name, object, sinceMs }: QuarantineRecord, message: string, nowMs: number): Event {
  const involvedObject = object
    ? {
        apiVersion: object.group === '' ? object.version : `${object.group}/${object.version}`,
        kind: object.kind,
        name: object.name,
        uid: object.uid,
        ...(object.namespaced ? { namespace: object.namespace } : {}),
      }
    : { apiVersion: 'v1', kind: 'ConfigMap', namespace: RECORD_NAMESPACE, name };
  return {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { name, namespace: involvedObject.namespace ?? 'default' },
    involvedObject,
    type: 'Warning',
    reason: 'Quarantined',
    message,
    source: { component: 'skein' },
    count: 1,
    firstTimestamp: rfc3339(sinceMs),
    lastTimestamp: rfc3339(nowMs),
  };
}
