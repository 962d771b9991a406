/**
 * Notes until when this peer was in sync with each other one. A merge uses the notes to decide which conflicts it
 * reports, which objects in doubt may be new, and which evictions a majority made.
 *
 * A note covers only writes that are some seconds older than itself. It is saved whenever it comes to cover more,
 * because in a quiet cluster no later write would take it to the disk. After that a quiet peer writes nothing.
 */
import { laterStamp, NO_STAMP, stampMs, type Stamp } from '../stamp.js';
import type { ReplicaContext } from './context.js';
import { stampAt } from './watermark.js';

/** A voter that is lost may lack the writes of this many milliseconds. */
const LAG_MS = 5_000;

/** Returns until when a peer was in sync with any of `others`, by the peer's records. */
export function commonUntil(contacts: Readonly<Record<string, Stamp>>, others: readonly string[]): Stamp {
  const last = others.map((peer) => contacts[peer] ?? NO_STAMP).reduce(laterStamp, NO_STAMP);
  return last === NO_STAMP ? NO_STAMP : stampAt(stampMs(last) - LAG_MS);
}

export class ContactNotes {
  /** The end of the log and the peers at the last note. */
  private noted = '';
  /** The times of changes that no saved note covers, oldest first and rounded up to a second. */
  private readonly uncoveredMs = new Set<number>();

  constructor(private readonly context: Pick<ReplicaContext, 'state' | 'storage' | 'stamps'>) {}

  /** If the clock was set back, new writes must still not look as if the others had seen them. */
  start(): void {
    const { storage, stamps } = this.context;
    for (const stamp of Object.values(storage.current.contacts ?? {})) stamps.observe(stamp);
  }

  async note(peers: readonly string[]): Promise<void> {
    const { state, storage, stamps } = this.context;
    const noted = `${state.head.revision} ${peers.join()}`;
    if (noted !== this.noted) this.uncoveredMs.add(Math.ceil(stamps.latestMs / 1000) * 1000);
    this.noted = noted;
    const stamp = stamps.next();
    storage.noteContacts(peers, stamp);
    const covered = [...this.uncoveredMs].filter((ms) => ms < stampMs(stamp) - LAG_MS);
    for (const ms of covered) this.uncoveredMs.delete(ms);
    if (covered.length > 0) await storage.saveContacts();
  }
}
