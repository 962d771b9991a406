/** The `points` methods that a peer calls for a user. The peer has checked that the volumes are the user's. */
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Lister } from '../../client/informer.js';
import type { NodeHandlers } from '../../client/node-calls/calls.js';
import { pointText, type PointCause } from '../../api/storage/points.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import { warnClaim } from '../replicated/claim-events.js';
import { Refused } from '../replicated/transfer.js';
import { isUnderPressure } from '../trash/purge-plan.js';
import type { PointKeeper } from './keeper.js';
import type { LocalPoints } from './local-points.js';
import type { PoolPointDisk } from './pool-point-disk.js';
import { MAX_POINTS_OF_NODE, roomForPoints } from './retention.js';
import type { Offer, Rewinder } from './rewinder.js';

export interface PointServerDeps {
  readonly events: EventRecorder;
  readonly pool: Pick<MachinePool, 'find' | 'hasBtrfs'>;
  readonly volumes: Lister<PersistentVolume>;
  readonly points: LocalPoints;
  readonly disk: PoolPointDisk;
  readonly rewinder: Rewinder;
  readonly keeper: Pick<PointKeeper, 'notePoint' | 'isUnscheduled'>;
}

const NO_ROOM = 'its node is short of room';

function checkedTime(atMs: number): number {
  if (Number.isSafeInteger(atMs) && atMs > 0 && atMs < 1e15) return atMs;
  throw new Refused(`${atMs} is not the time of a point`);
}

export function pointHandlers({
  events,
  pool,
  volumes,
  points,
  disk,
  rewinder,
  keeper,
}: PointServerDeps): NodeHandlers {
  const hasRoom = async () => roomForPoints(await disk.room()) >= 0 && (await disk.list()).length < MAX_POINTS_OF_NODE;
  return {
    async 'points.list'({ volumes: names, withSizes, copies = [] }) {
      const offers: (Offer & { volume: string })[] = [];
      const refusals: { volume: string; why: string }[] = [];
      for (const volume of names) {
        for (const offer of await rewinder.offers(volume, copies.includes(volume))) offers.push({ ...offer, volume });
        const why = (await disk.refusalOf(volume)) ?? ((await hasRoom()) ? undefined : NO_ROOM);
        if (why !== undefined && !copies.includes(volume)) refusals.push({ volume, why });
      }
      const sizes = withSizes ? await disk.ownBytesOf(offers.map(({ source }) => source)) : [];
      const listed = offers.map(({ volume, atMs, cause, version }, at) => {
        const bytes = sizes[at];
        return { volume, atMs, cause, version, ...(bytes !== undefined && { bytes }) };
      });
      const isShort = (await pool.hasBtrfs()) && isUnderPressure(await disk.room());
      return { points: listed, refusals, isShort, unscheduled: names.filter((one) => keeper.isUnscheduled(one)) };
    },
    async 'points.take'({ volumes: names, atMs, cause, version }) {
      if (!(await hasRoom())) throw new PoolError('ERR_POOL_FULL', NO_ROOM);
      keeper.notePoint();
      await rewinder.take(names, { atMs: checkedTime(atMs), cause: cause as PointCause, version });
      return rewinder.secure(names, atMs);
    },
    async 'points.rewind'({ targets, atMs, version, isReturn }) {
      keeper.notePoint();
      const reached = isReturn ? await rewinder.callOff(targets) : targets;
      if (reached.length === 0) return [];
      const uncopied = await rewinder.rewind(reached, { atMs: checkedTime(atMs), version });
      for (const { volume, toMs } of reached) {
        const text = `The data was rewound to ${pointText(toMs)}. The point ${pointText(atMs)} has what it replaced.`;
        warnClaim(events, volumes.get('', volume), 'VolumeRewound', text);
      }
      return uncopied;
    },
    async 'points.copy'({ volume, toMs, orCopy, as, bytes }) {
      await points.locked([volume], async () => {
        if (!(await pool.find(as))) await disk.copy(await rewinder.sourceOf(volume, toMs, orCopy), as, bytes);
      });
    },
    async 'points.changed'({ volumes: names, atMs }) {
      const changed: string[] = [];
      for (const volume of names) {
        const point = (await points.of(volume)).find((one) => one.atMs === atMs);
        if (!point) throw new Refused(`the volume ${volume} has no point of ${pointText(checkedTime(atMs))}`);
        if (await disk.hasChangedFiles(point)) changed.push(volume);
      }
      return changed;
    },
    async 'points.drop'({ volumes: names }) {
      for (const volume of names) await points.drop(volume);
    },
  };
}
