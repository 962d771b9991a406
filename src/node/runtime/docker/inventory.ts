/**
 * Tracks each pod's containers without querying the engine. It starts from one full list taken after the event stream
 * connected, and is updated by the stream and by this process' own calls. Each further list corrects it.
 */
import { podOf } from './labels.js';
import type { ListedContainer } from './observation.js';

/** The pod uid of each container, or undefined if the container is gone. */
type Told = Map<string, string | undefined>;

export class Inventory {
  private known: Map<string, string> | undefined;
  /** Stands for the present event stream. */
  private connection: object | undefined;
  /** Changes reported while list requests were in flight; they may be newer than the lists. */
  private readonly lists = new Set<Told>();

  /** The event stream reports changes from now on. */
  connected(): void {
    this.known = undefined;
    this.connection = {};
  }

  disconnected(): void {
    this.known = undefined;
    this.connection = undefined;
  }

  /** Returns the ids of a pod's containers; undefined while the engine has to be queried. */
  of(podUid: string): string[] | undefined {
    if (!this.known) return undefined;
    return [...this.known].flatMap(([id, uid]) => (uid === podUid ? id : []));
  }

  made(id: string, podUid: string): void {
    this.tell(id, podUid);
  }

  gone(id: string): void {
    this.tell(id, undefined);
  }

  /** Returns a full list, and bases the inventory on it from now on. */
  async learn(list: () => Promise<ListedContainer[]>): Promise<ListedContainer[]> {
    const { connection } = this;
    const told: Told = new Map();
    this.lists.add(told);
    try {
      const listed = await list();
      if (connection && connection === this.connection) {
        this.known = new Map(listed.map(({ Id, Labels }) => [Id, podOf(Labels).uid]));
        for (const [id, podUid] of told) this.note(id, podUid);
      }
      return listed;
    } finally {
      this.lists.delete(told);
    }
  }

  private tell(id: string, podUid: string | undefined): void {
    for (const told of this.lists) told.set(id, podUid);
    this.note(id, podUid);
  }

  private note(id: string, podUid: string | undefined): void {
    if (podUid === undefined) this.known?.delete(id);
    else this.known?.set(id, podUid);
  }
}
