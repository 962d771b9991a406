/**
 * Takes the Lease of a group when {@link planGroup} allows it: challenges its holder, begins a new term, and makes the
 * volumes from their snapshots. `holdings.ts` keeps the Lease from then on.
 */
import { errorText } from '../../base/log.js';
import { markOf } from '../../api/storage/journal.js';
import {
  acceptedCopiesOf,
  COPIED_AT,
  GIVE_UP,
  LEFT_BEHIND,
  REPLAYED,
  STOPPED_AT,
  UNCHANGED,
} from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import { isUnusable } from '../journal/log/log-reader.js';
import { VolumeError } from '../volume-error.js';
import { lineageFrom, lineagesFrom } from './group-writer.js';
import type { Group } from './group.js';
import { planGroup, type GroupStep, type Member, type Survey } from './groups.js';
import type { Holdings, HoldingsDeps } from './holdings.js';
import {
  beyond,
  hasAllWrites,
  isInSync,
  lastHolderOf,
  leastAfterTaking,
  leftBehind,
  lineageOf,
  needsChallenge,
  stateOf,
  termOf,
} from './lease-plan.js';
import type { LeaseSurveyor } from './lease-surveyor.js';
import type { LeaseWriter } from './lease-writer.js';
import { termText } from './lineage.js';
import { newestOf, oldestOf, type SnapshotNumber } from './snapshot-number.js';

/** The logs of journals that this machine has received. */
export interface ReceivedLogs {
  list(volume: string): Promise<string[]>;
  /** Seals the volume's logs and replays them, for `restore`. Throws unless a `marked` one continues the snapshot. */
  replay(member: Member, marked: string | undefined): Promise<unknown>;
  giveUp(volume: string): Promise<void>;
}

export interface LeaseTakerDeps extends HoldingsDeps {
  readonly logs?: ReceivedLogs | undefined;
  /** Clears away the volume itself, so that it can be made from this snapshot. */
  readonly discard: (volume: string, from: SnapshotNumber) => Promise<void>;
  /** Makes the volume from a snapshot. */
  readonly restore: (volume: string, from: SnapshotNumber) => Promise<void>;
  /** This node took the volume without the final copy of the node that had it. */
  readonly onFailedOver?: (volume: string, from: string, leftBehind: string) => void;
  /** This node took the volume from a node whose disk was rolled back. */
  readonly onRolledBack?: (volume: string, from: string) => void;
}

interface Deps extends LeaseTakerDeps {
  readonly holdings: Holdings;
  readonly surveyor: LeaseSurveyor;
  readonly writer: LeaseWriter;
}

const PLAN_AGAIN: GroupStep = { type: 'wait', why: 'the cluster or this disk has changed meanwhile', forMs: 500 };

export class LeaseTaker {
  private readonly challenging = new Set<string>();

  constructor(
    private readonly deps: Deps,
    private readonly node: string,
  ) {}

  challenge(volume: string, lease: Lease | undefined): void {
    const { holdings, writer } = this.deps;
    if (!lease || !needsChallenge(lease) || holdings.held.has(volume) || this.challenging.has(volume)) return;
    this.challenging.add(volume);
    void writer.challenge(volume, lease).finally(() => this.challenging.delete(volume));
  }

  /**
   * Only a holder can give a volume's data a higher number. Does nothing if another node has acquired the volume
   * meanwhile.
   */
  takeBack(volume: string, term: number): Promise<void> {
    const { holdings, surveyor } = this.deps;
    return holdings.withGroup(volume, async (group) => {
      if (lastHolderOf(group.lease) !== this.node || stateOf(group.lease) !== 'released') return;
      const step = planGroup(volume, (await surveyor.survey(group)).members, 0);
      if (step.type === 'take' && step.restored.length === 0) await this.take(group, step.members, term);
      await holdings.held.get(volume)?.prepare();
    });
  }

  /** Takes one step towards acquiring the right to write, and returns that step. The group must be locked. */
  async approach(volume: string, group: Group): Promise<GroupStep> {
    const { discard, holdings, restore, surveyor } = this.deps;
    const outages = surveyor.outages();
    const { members, idleMs } = await surveyor.survey(group);
    const step = planGroup(volume, members, idleMs);
    if (step.type === 'wait' && members[0]?.local.isOtherInstance) this.challenge(group.name, group.lease);
    if (step.type === 'held') await (await holdings.adopt(group))?.confirm();
    if (step.type !== 'take') return step;
    if (!(await this.replayLogs(group, step))) return PLAN_AGAIN;
    // What was written here before others had the volume must be gone first: an agent that is killed between the two
    // would go on with it.
    for (const one of step.restored) await discard(one.volume, one.number);
    // A pool can hang through an outage, after which the holder is due its grace period.
    if (group.lease?.spec?.holderIdentity && outages !== surveyor.outages()) return PLAN_AGAIN;
    if (!(await this.take(group, step.members))) return step;
    for (const one of step.restored) await restore(one.volume, one.number);
    await holdings.held.get(volume)?.prepare();
    return step;
  }

  /**
   * The logs are sealed before the Lease is taken. Their writer then acknowledges nothing until it has written the
   * Lease, which makes the taking fail. Resolves with false if they were given up instead.
   */
  private async replayLogs({ lease, volumes }: Group, step: GroupStep & { type: 'take' }): Promise<boolean> {
    const { log, logs } = this.deps;
    try {
      for (const member of step.restored) {
        const local = step.members.find(({ volume }) => volume === member.volume)?.local;
        const marked = lease && local && isInSync(lease, local) ? markOf(lease)?.log : undefined;
        if (local?.logs?.length) await logs?.replay(member, marked);
      }
      return true;
    } catch (cause) {
      const text = `the log of its last writes cannot be replayed: ${errorText(cause)}`;
      if (!isUnusable(cause)) throw new VolumeError(text, { cause });
      if (!acceptedCopiesOf(lease).includes(this.node) && stateOf(lease) !== 'given-up')
        throw new VolumeError(`${text}. It waits for node ${lastHolderOf(lease)}, or for \`skein volume failover\``, {
          cause,
        });
      log.warn('a volume goes on from its snapshot', { volume: volumes.join(), reason: text });
      // The snapshots are of one instant only without all logs.
      for (const volume of volumes) await logs?.giveUp(volume);
      return false;
    }
  }

  /**
   * Begins a new term, later than `after` and than that of any snapshot here. Returns false if another writer was
   * first.
   */
  private async take(group: Group, members: readonly Survey[], after = 0): Promise<boolean> {
    const { clock, holdings, mayBeCutShort, onFailedOver, onRolledBack, writer } = this.deps;
    const { name, lease, volumes } = group;
    const diskOf = (one: string) => members.find(({ volume }) => volume === one)?.local;
    const own = diskOf(name);
    const term =
      Math.max(termOf(lease), newestOf(members.flatMap(({ local }) => local.snapshots))?.term ?? 0, after) + 1;
    const least = oldestOf(members.flatMap((one) => leastAfterTaking(one.lease, one.local, term) ?? []));
    for (const volume of volumes) {
      // If another node held the Lease meanwhile, the writers were stopped. Otherwise the old lease must not renew
      // concurrently with this write.
      await holdings.held.get(volume)?.end(group);
      // A new term would thaw them, although another node may have written since they were frozen.
      await holdings.endPaused(volume);
    }
    const askedMs = clock.monotonicMs();
    const last = lastHolderOf(lease) ?? this.node;
    const isReplayed = lease && members.every(({ local }) => isInSync(lease, local));
    const isWhole =
      isReplayed || (lease?.spec?.holderIdentity && members.every(({ local }) => hasAllWrites(lease, local)));
    const isFailover = last !== this.node && least?.term === term && !isWhole;
    const left = lease && isFailover && stateOf(lease) !== 'rolled-back' ? leftBehind(lease, this.node) : '';
    const moved = last === this.node ? {} : { [COPIED_AT]: '', [UNCHANGED]: '', [LEFT_BEHIND]: left };
    const id = own?.isCsi ? '' : holdings.termId();
    const written = await writer.hold(name, lease, {
      term,
      lineage: own?.isCsi ? [] : lineageFrom(own, term, id),
      // This write may be the last one that finds a majority.
      least: !own?.isCsi && volumes.some((one) => mayBeCutShort?.(one)) ? beyond(term) : least,
      isUnfenced: false,
      // A group that joins after it was surveyed must stay outside.
      members: lineagesFrom(volumes.slice(1), (one) => lineageFrom(diskOf(one), term, id)),
      notes: {
        [GIVE_UP]: '',
        [STOPPED_AT]: '',
        ...moved,
        ...(isReplayed && { [REPLAYED]: termText(lineageOf(lease)) }),
      },
    });
    if (!written) return false;
    await holdings.track({ ...group, lease: written }, { isTaken: true }).taken(askedMs);
    // A user who has given the data up needs no warning.
    for (const volume of isFailover && stateOf(lease) !== 'given-up' ? volumes : []) {
      if (left) onFailedOver?.(volume, last, left);
      else onRolledBack?.(volume, last);
    }
    return true;
  }
}
