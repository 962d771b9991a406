/** The peer's side of a synchronisation; see `sync-server.ts` for the conversation. */
import { NARROWS_DIFFERENCES } from '../../api/previous-release.js';
import { stringifyJson } from '../../base/json.js';
import { WorkSlices } from '../../base/work-slices.js';
import { differingLeaves, leavesIn, type RecordState } from '../digest-tree.js';
import { compareEpochs, type Epoch, type LoggedReply, type Position } from '../log-entry.js';
import { keyString, parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { encodeHeld, recordOf, type HeldRecord } from '../packed-record.js';
import type { SeenWrites } from '../seen-writes.js';
import type { Stamp } from '../stamp.js';
import type { ReplicaContext } from './context.js';
import type { SnapshotInstall } from './snapshot-install.js';
import type { SyncMessage } from './messages.js';
import { endsToCompare } from './divergence.js';
import { REGISTRY_KEY, registryOf } from './peer-registry.js';
import type { RecordsView } from './replica-state.js';
import { SyncSequence } from './sync-sequence.js';
import { collectedOf } from './watermark.js';

/** Answers handed over, so that a retry of a request that only this side saw is not executed again. */
const REPLIES_OFFERED = 1_000;

/** What differs in one part of the state, on its way to the sequencer. */
interface Offer {
  readonly records: readonly HeldRecord[];
  sent: number;
  /** Ids of the answers that the sequencer lacks; undefined: all go. */
  readonly wanted: ReadonlySet<string> | undefined;
  /** Sent with the first of its messages. */
  wants: readonly string[];
  lacking: readonly RecordState[];
  /** There is no other part. */
  readonly isLast: boolean;
}

export class SyncClient {
  private session = 0;
  private sequence = new SyncSequence();
  /** The newest session that was ever begun. A repeated start message of this or an older session is stale. */
  private begun: { readonly epoch: Epoch; readonly session: number } | undefined;
  private view: RecordsView | undefined;
  /** The writes that the state included when the session began. */
  private seen: SeenWrites = [];
  private collected = collectedOf(undefined);
  /** Answers that go with the last part, once all records are on their way; and those that went. */
  private unsentReplies: LoggedReply[] | undefined;
  private replies: LoggedReply[] = [];
  private offer: Offer | undefined;
  private installation: SnapshotInstall | undefined;
  /** The pieces before are in place. */
  private installing: Promise<void> = Promise.resolve();

  constructor(
    private readonly context: ReplicaContext,
    /** Returns the names of the nodes in the partition that this peer comes from. */
    private readonly homes: () => readonly string[],
    /** Returns until when this peer was in sync with any of the sequencer's voters. */
    private readonly common: () => Stamp,
    /** Called when the state durably equals the sequencer's at this position. */
    private readonly onInstalled: (from: string, position: Position) => void,
    private readonly onFailure: (error: unknown) => void,
  ) {}

  /** Discards the session's result, because this peer now follows another sequencer. */
  cancel(): void {
    this.session = 0;
    this.sequence = new SyncSequence();
    this.view = undefined;
    this.offer = undefined;
    this.unsentReplies = undefined;
    this.replies = [];
    this.installation = undefined;
    this.installing = Promise.resolve();
  }

  onMessage(from: string, message: SyncMessage): void {
    if (message.t === 'sync-start') {
      if (this.isNew(message)) this.begin(from, message);
      return;
    }
    if (message.session !== this.session || !this.sequence.hears(message)) return;
    switch (message.t) {
      case 'sync-narrow':
        this.narrow(from, message.buckets, message.leaves);
        return;
      case 'sync-differ':
        this.offer = this.offerFor(message);
        this.sendOffer(from);
        return;
      case 'sync-more':
        this.sendOffer(from);
        return;
      case 'sync-install':
        this.install(from, message);
        return;
      case 'sync-digest':
      case 'sync-leaves':
      case 'sync-offer':
        return;
    }
  }

  private isNew({ epoch, session }: SyncMessage & { t: 'sync-start' }): boolean {
    const { begun } = this;
    return !begun || (compareEpochs(epoch, begun.epoch) || session - begun.session) > 0;
  }

  private begin(from: string, { epoch, session, ends }: SyncMessage & { t: 'sync-start' }): void {
    this.cancel();
    this.begun = { epoch, session };
    this.session = session;
    // Whatever this peer has counts, acknowledged or not: nothing is lost, and the merge decides.
    const { state } = this.context;
    this.view = state.withTail();
    this.seen = state.seen;
    this.collected = state.collected;
    const majority = registryOf(this.recordOf(REGISTRY_KEY))?.epoch;
    this.say(from, {
      t: 'sync-digest',
      session,
      buckets: this.view.digests.buckets(),
      ...NARROWS_DIFFERENCES,
      unpacks: true,
      answers: state.replies.newest(REPLIES_OFFERED).map(({ id }) => id),
      ends: endsToCompare(state.log, ends),
      ...(majority ? { majority } : {}),
    });
  }

  private narrow(from: string, buckets: readonly number[], leaves: readonly Uint8Array[]): void {
    const { digests } = this.view as RecordsView;
    const differ = buckets.flatMap((bucket, i) => {
      const theirs = leaves[i];
      return theirs ? differingLeaves(bucket, digests.leavesOf(bucket), theirs) : [];
    });
    this.say(from, { t: 'sync-leaves', session: this.session, leaves: differ });
  }

  private say(to: string, message: SyncMessage): void {
    this.context.send(to, this.sequence.say(message));
  }

  private recordOf(key: string): ObjectRecord | undefined {
    const held = this.view?.held(key);
    return held && recordOf(held);
  }

  private offerFor(message: SyncMessage & { t: 'sync-differ' }): Offer {
    const { buckets, leaves, entries, last, unknown, parted, guessed } = message;
    const view = this.view as RecordsView;
    const theirs = new Map(entries.map(([key, version]) => [key, version]));
    const isOther = ([key, version, revision]: RecordState) => {
      const mine = view.held(key);
      return mine?.version !== version || mine.revision !== revision;
    };
    const records: HeldRecord[] = [];
    for (const leaf of [...buckets.flatMap(leavesIn), ...leaves]) {
      for (const key of view.digests.keysIn(leaf)) {
        const mine = view.held(key);
        if (!mine || theirs.get(key) === mine.version) continue;
        // Their version was derived from this one. The registry itself decides whose history counts.
        const isKnown = mine.revision <= parted && theirs.has(key) && key !== REGISTRY_KEY;
        if (!isKnown || (guessed && this.isAtHome(key))) records.push(mine);
      }
    }
    const wants = entries.filter(isOther).map(([key]) => key);
    const wanted = unknown && new Set(unknown);
    const lacking = entries.filter(([key]) => !view.held(key));
    return { records, sent: 0, wanted, wants, lacking, isLast: last };
  }

  /** Whether the object lives on a node that this peer's side had. */
  private isAtHome(key: string): boolean {
    const { policies } = this.context;
    const { group, resource } = parseKey(key);
    const { homeOf } = policies.policyOf(group, resource);
    const value = homeOf && this.recordOf(key)?.value;
    const home = value && homeOf(value);
    if (home === undefined) return false;
    const contact = policies.contactWith?.(home, (node) => this.recordOf(keyString(node))?.value);
    return contact === 'reached' || this.homes().includes(home);
  }

  /** The next records of the part that is being offered, as many as a message takes. */
  private sendOffer(to: string): void {
    const { offer } = this;
    if (!offer) return;
    const { state, options, clock } = this.context;
    const records: Uint8Array[] = [];
    let bytes = 0;
    const slice = new WorkSlices(clock, options.sliceRecords + 1);
    while (offer.sent < offer.records.length && bytes <= options.syncChunkBytes && !slice.isOver()) {
      const encoded = encodeHeld(offer.records[offer.sent++] as HeldRecord, state.level);
      records.push(encoded);
      bytes += encoded.length;
    }
    const isDone = offer.sent === offer.records.length;
    const { wanted } = offer;
    if (isDone && offer.isLast) {
      this.unsentReplies ??= state.replies
        .newest(REPLIES_OFFERED)
        .filter(({ id }) => !wanted || wanted.has(id))
        .toReversed();
    }
    const replies: LoggedReply[] = [];
    while (this.unsentReplies?.length && bytes <= options.syncChunkBytes && !slice.isOver()) {
      const reply = this.selfContained(this.unsentReplies.pop() as LoggedReply);
      replies.push(reply);
      bytes += reply.body?.length ?? 0;
    }
    this.replies.push(...replies);
    const last = isDone && offer.isLast && this.unsentReplies?.length === 0;
    const next = isDone && !offer.isLast;
    const { wants, lacking } = offer;
    offer.wants = [];
    offer.lacking = [];
    if (last || next) this.offer = undefined;
    this.say(to, {
      t: 'sync-offer',
      session: this.session,
      records,
      wants,
      replies,
      homes: this.homes(),
      common: this.common(),
      lacks: lacking.map(([key]) => key),
      ...(next ? { next } : {}),
      ...(last
        ? { contacts: this.context.storage.current.contacts ?? {}, seen: this.seen, collected: this.collected }
        : {}),
      last,
    });
  }

  /** This peer's revisions mean nothing in the other history, so the body is included. */
  private selfContained(reply: LoggedReply): LoggedReply {
    if (reply.bodyOf === undefined) return reply;
    const { bodyOf, ...rest } = reply;
    const object = this.view?.objectAt(bodyOf) ?? null;
    return { ...rest, body: stringifyJson(object) };
  }

  /** Installs pieces in order; while one is being installed, the next is in flight. */
  private install(from: string, message: SyncMessage & { t: 'sync-install' }): void {
    const { state, options } = this.context;
    const { session } = this;
    const installation = (this.installation ??= state.beginInstallation(options.sliceRecords));
    const { records, packs, pasts, absent, last, position } = message;
    if (message.seen) installation.seen = message.seen;
    const isWanted = () => this.session === session;
    const more = () => this.say(from, { t: 'sync-more', session });
    this.installing = this.installing
      .then(async () => {
        if (!isWanted()) return;
        if (!last) more();
        await installation.add(records, pasts ?? [], absent, packs);
        if (last && isWanted()) await this.finish(from, installation, position, isWanted);
      })
      .catch((error: unknown) => this.onFailure(error));
  }

  private async finish(
    from: string,
    installation: SnapshotInstall,
    position: Position,
    isWanted: () => boolean,
  ): Promise<void> {
    const { state, clock, options } = this.context;
    const { session, sequence, replies } = this;
    // The sequencer must not take the work at the end for silence.
    const here = () => this.context.send(from, sequence.say({ t: 'sync-more', session }));
    const stop = clock.interval(options.syncIdleMs / 4, here);
    try {
      if (!(await state.install(installation, position, isWanted))) return;
    } finally {
      stop();
    }
    // The replies' revisions belong to the discarded history.
    const kept = replies.filter(({ majority }) => !majority);
    state.replies.forgetMajority();
    state.replies.remember(kept.map((reply) => ({ ...reply, revision: 0 })));
    if (!isWanted()) return;
    this.cancel();
    this.onInstalled(from, position);
  }
}
