/**
 * Brings the points of a volume to the machines with its copies. A point travels as its difference from the newest
 * snapshot that both have, and only once that snapshot descends from it. A volume may move before the point of a rewind
 * has arrived, so a full peer with a copy passes those on too.
 */
import type { Readable } from 'node:stream';
import { isReady } from '../../api/readiness.js';
import { capacityOf, nodesOfVolume } from '../../api/storage/claims.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText, type Logger } from '../../base/log.js';
import type { NodeCalls, NodeHandlers } from '../../client/node-calls/calls.js';
import type { Lister } from '../../client/informer.js';
import { PoolError } from '../pool/volume-pool.js';
import { commonNumber, type SnapshotNumber } from '../replicated/snapshot-number.js';
import { CopyTransport, Refused, untrustedName } from '../replicated/transfer.js';
import { isWithin, type LocalPoints } from './local-points.js';
import { nameOf, parsePoint, type Point } from './point.js';
import { roomForPoints } from './retention.js';

export interface PointCopiesDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly calls: NodeCalls;
  readonly points: LocalPoints;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly snapshotsOf: (volume: string) => Promise<SnapshotNumber[]>;
  /** Whether this machine has the volume itself, not a copy. */
  readonly has: (volume: string) => Promise<boolean>;
}

/** `early`: a copy has yet to get a snapshot that descends from a point. */
export type Spread = 'done' | 'early' | 'failed';

const ASK_MS = 5_000;
/** More than any settings keep. It bounds what a worker can send. */
const MAX_POINTS_OF_VOLUME = 64;
/** Among the names of a copy's points: it takes no scheduled ones. */
const UNSCHEDULED = 'unscheduled';

export class PointCopies {
  private readonly turns = new KeyedMutex();
  private readonly stopped = new AbortController();

  constructor(
    private readonly deps: PointCopiesDeps,
    private readonly node: string,
  ) {}

  stop(): void {
    this.stopped.abort(new Error('the agent stops'));
  }

  /** Resolves with the worst outcome among the copies. Never rejects. */
  async spread(volume: string, only?: readonly Point[]): Promise<Spread> {
    const { log, nodes, volumes } = this.deps;
    const object = volumes.get('', volume);
    const targets = object ? nodesOfVolume(object).filter((home) => home !== this.node) : [];
    const sent = targets.map(async (target): Promise<Spread> => {
      if (!isReady(nodes.get('', target))) return 'failed';
      try {
        return await this.turns.take(`${volume} ${target}`, () => this.sendTo(target, volume, only));
      } catch (error) {
        log.debug('failed to copy a point', { volume, to: target, error: errorText(error) });
        return 'failed';
      }
    });
    const outcomes = await Promise.all(sent);
    return (['early', 'failed'] as const).find((one) => outcomes.includes(one)) ?? 'done';
  }

  private async sendTo(target: string, volume: string, only: readonly Point[] | undefined): Promise<Spread> {
    const { calls, clock, has, points, snapshotsOf } = this.deps;
    const { signal } = this.stopped;
    const isWriter = await has(volume);
    const offered = (only ?? (await points.of(volume))).filter(({ cause }) => isWriter || cause === 'rewind');
    if (!isWriter && offered.length === 0) return 'failed';
    const ask = <T>(work: (signal: AbortSignal) => Promise<T>) => withTimeout(clock, ASK_MS, work);
    const there = await ask((asking) => calls.call(target, 'points.names', { volume }, { signal: asking }));
    const isWanted = ({ cause }: Point) => cause !== 'scheduled' || !there.includes(UNSCHEDULED);
    const missing = offered.filter((one) => isWanted(one) && !there.includes(nameOf(one)));
    let isComplete = true;
    for (const point of missing.toReversed()) {
      const theirs = await ask((asking) => new CopyTransport(calls).list(target, volume, asking));
      // The point may have gone with the data of a stale writer meanwhile.
      const data = await points.locked([volume], async () => {
        const base = commonNumber(await snapshotsOf(volume), theirs);
        return base && isWithin(point, base) ? points.disk.send(point, base, signal) : undefined;
      });
      if (data) await calls.call(target, 'points.receive', { volume, point: nameOf(point) }, { data, signal });
      else isComplete = false;
    }
    // The copy may become the writer, and then has more to send.
    if (!isWriter) return 'failed';
    return isComplete ? 'done' : 'early';
  }

  handlers(keeper: { notePoint(): void; isUnscheduled(volume: string): boolean }): NodeHandlers {
    return {
      'points.names': async ({ volume }) => [
        ...(await this.deps.points.of(volume)).map(nameOf),
        ...(keeper.isUnscheduled(volume) ? [UNSCHEDULED] : []),
      ],
      'points.receive': ({ volume, point }, { caller, data }) =>
        this.receive(volume, point, data, untrustedName(caller) === undefined).then(() => keeper.notePoint()),
    };
  }

  private async receive(volume: string, name: string, content: Readable, isTrusted: boolean): Promise<void> {
    const { clock, has, points, volumes } = this.deps;
    const point = parsePoint(name);
    const object = volumes.get('', volume);
    if (point?.volume !== volume) throw new Refused(`${name} is not a point of ${volume}`);
    const isForWriters = isTrusted && point.cause === 'rewind';
    if (!object || isBeingReclaimed(object) || (!isForWriters && (await has(volume))))
      throw new Refused(`node ${this.node} takes no points of ${volume}`);
    const present = await points.of(volume);
    if (present.length >= MAX_POINTS_OF_VOLUME || present.some(({ atMs }) => atMs === point.atMs))
      throw new Refused(`node ${this.node} has enough points of ${volume}`);
    if (roomForPoints(await points.disk.room()) < 0) throw new PoolError('ERR_POOL_FULL', 'no room for points');
    await points.receive(point, content, isTrusted ? undefined : { clock, bytes: capacityOf(object).value });
  }
}
