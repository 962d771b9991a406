/**
 * Checks the cluster at an interval, sends what is due and records it. One sender runs in each part of the cluster.
 *
 * It reads only this peer's store and keeps its ledger in memory, so it sends even while no write succeeds. A message
 * is recorded after the receiver has accepted it: a sender that dies in between causes a duplicate, never a gap.
 */
import type { Stored } from '../../api/object.js';
import { ALERTS_ANNOTATION, ALERTS_NAMESPACE, RECORD_PREFIX } from '../../api/alerts/objects.js';
import { CONFIGMAPS, NAMESPACES, NODES } from '../../api/resource.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { isTakenBack, type Cancel } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { Client } from '../../client/client.js';
import { worldOf } from '../../cluster/problems.js';
import { Notifier } from './delivery/notifier.js';
import { messageOf } from './delivery/message.js';
import { networkTransport } from './delivery/transport.js';
import type { AlertsDeps } from './feature.js';
import { advance, type Advanced } from './ledger/advance.js';
import { dueBatches } from './ledger/due.js';
import { EMPTY_LEDGER, markNotified, mergeLedgers } from './ledger/ledger.js';
import { ledgerIn, recordOf, unread, versionOf, type Versions } from './ledger/record.js';
import { configuredIn, type Configured } from './receivers.js';
import { placementsOf, type Placements } from '../../api/problems/placements.js';
import type { Problem, World } from '../../api/problems/problem.js';
import { receiverSecrets, recordBy } from './stored.js';

export const CHECK_MS = 10_000;

export class Sender {
  private readonly notifiers = new Map<string, { readonly version: string; readonly notifier: Notifier }>();
  private configured: readonly Configured[] = [];
  private ledger = EMPTY_LEDGER;
  private details: Advanced['details'] = new Map();
  /** The records of other peers that the ledger includes. Undefined until the first check has read them. */
  private includes: Versions | undefined;
  private placements: Placements | undefined;
  private cancel: Cancel | undefined;
  private isSaving = false;
  private isUnsaved = false;
  private hasSaveFailed = false;
  private isStopped = false;

  constructor(private readonly deps: AlertsDeps & { readonly client: Client }) {}

  /** Checks now, and from then on at the interval. */
  check(): void {
    this.cancel?.();
    this.cancel = this.deps.clock.timer(CHECK_MS, () => this.check());
    try {
      this.configure();
      this.readRecords();
      this.evaluate();
      // The heartbeat is among the notifiers, so it stops when the checks fail.
      for (const { notifier } of this.notifiers.values()) notifier.dispatch();
      void this.save();
    } catch (error) {
      this.deps.log.error('failed to check for alerts', { error: errorText(error) });
    }
  }

  /** Abandons the deliveries in progress. The next sender repeats them. */
  stop(): void {
    this.isStopped = true;
    this.cancel?.();
    for (const { notifier } of this.notifiers.values()) notifier.stop();
  }

  private configure(): void {
    const { clock, transport = networkTransport } = this.deps;
    this.configured = configuredIn(receiverSecrets(this.deps.replica));
    for (const [id, { version, notifier }] of this.notifiers) {
      if (this.configured.some((one) => one.id === id && one.version === version && one.receiver)) continue;
      notifier.stop();
      this.notifiers.delete(id);
    }
    for (const { id, version, receiver } of this.configured) {
      if (!receiver || this.notifiers.has(id)) continue;
      const notifier = new Notifier({ ...this.deps, transport }, receiver, {
        due: () => dueBatches(this.ledger, id, clock.nowMs()),
        messageOf: (batch) => messageOf(batch, this.details, this.deps),
        onDelivered: (batch) => void (this.ledger = markNotified(this.ledger, id, batch, clock.nowMs())),
        onAttempted: () => void this.save(),
      });
      this.notifiers.set(id, { version, notifier });
    }
  }

  private records(): Stored<ConfigMap>[] {
    const all = this.deps.replica.list(CONFIGMAPS, ALERTS_NAMESPACE);
    return all.filter(({ metadata }) => metadata.name?.startsWith(RECORD_PREFIX));
  }

  /** Takes in what earlier senders have recorded, and after a merge what the other side has. */
  private readRecords(): void {
    const records = this.records();
    const isOwn = ({ metadata }: ConfigMap) => metadata.name === RECORD_PREFIX + this.deps.nodeName;
    for (const record of unread(records, this.includes ?? {})) {
      if (this.includes && isOwn(record)) continue;
      const ledger = ledgerIn(record);
      if (ledger) this.ledger = mergeLedgers(this.ledger, ledger);
      else this.deps.log.warn('ignoring a damaged record of alerts', { name: record.metadata.name });
    }
    const others = records.filter((record) => !isOwn(record));
    this.includes = Object.fromEntries(others.map((record) => [record.metadata.name, versionOf(record)]));
  }

  private evaluate(): void {
    const world = worldOf(this.deps.replica, this.deps.clock.nowMs());
    const placements = placementsOf(world);
    const ofMessages = this.configured.filter(({ receiver }) => receiver?.type !== 'heartbeat');
    ({ ledger: this.ledger, details: this.details } = advance(this.ledger, {
      nowMs: world.nowMs,
      nodes: world.list(NODES),
      problems: worthSending(this.deps.problems(), world, ofMessages[0]?.addedMs ?? world.nowMs),
      placements: this.placements ? [this.placements, placements] : [placements],
      missing: world.missing.map(({ name }) => name),
      receivers: ofMessages.map(({ id }) => id),
    }));
    this.placements = placements;
  }

  /** Never rejects. After a failure, the next check tries again. */
  private async save(): Promise<void> {
    this.isUnsaved = true;
    if (this.isSaving) return;
    this.isSaving = true;
    try {
      while (this.isUnsaved && !this.isStopped) {
        this.isUnsaved = false;
        await this.write();
      }
      this.hasSaveFailed = false;
    } catch (error) {
      if (!this.hasSaveFailed && !this.isStopped)
        this.deps.log.warn('failed to record the alerts; some may be sent twice', { error: errorText(error) });
      this.hasSaveFailed = true;
    } finally {
      this.isSaving = false;
    }
  }

  private async write(): Promise<void> {
    const { client, replica, nodeName } = this.deps;
    const { ledger, includes = {} } = this;
    const failures = this.configured.flatMap(({ id, invalid }) => {
      const failure = invalid ?? this.notifiers.get(id)?.notifier.failure;
      return failure ? [[id, failure] as const] : [];
    });
    const stored = recordBy(replica, nodeName);
    const record = recordOf(nodeName, { ledger, includes, failures: Object.fromEntries(failures) }, stored);
    if (record) await (stored ? client.update(CONFIGMAPS, record) : client.create(CONFIGMAPS, record));
    // A peer that is still registered may be writing its record on the other side of a partition.
    const peers = replica.registry?.peers.map(({ name }) => RECORD_PREFIX + name);
    for (const other of this.records()) {
      const { name, resourceVersion } = other.metadata;
      if (peers?.includes(name) === false && includes[name] === versionOf(other))
        await client.delete(CONFIGMAPS, ALERTS_NAMESPACE, name, { preconditions: { resourceVersion } });
    }
  }
}

/** @param fromMs When the oldest receiver was added. Notices from before that are not sent. */
function worthSending(problems: readonly Problem[], { list, nowMs }: World, fromMs: number): Problem[] {
  const oldestMs = isTakenBack(fromMs, nowMs) ? 0 : fromMs;
  const muted = new Set(
    list(NAMESPACES).flatMap(({ metadata }) =>
      metadata.annotations?.[ALERTS_ANNOTATION] === 'off' ? [metadata.name] : [],
    ),
  );
  return problems.filter(
    ({ about, isSilent, isNotice, sinceMs = nowMs }) =>
      !isSilent && !muted.has(about.namespace) && !(isNotice && sinceMs < oldestMs),
  );
}
