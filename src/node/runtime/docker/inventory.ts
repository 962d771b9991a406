/**
 * Which containers there are of each pod, known without asking the engine: from one whole list after its event stream
 * was connected, and from what the stream and this process' own calls have said since. Each further list corrects it.
 */
import { podOf } from './labels.js';
import type { ListedContainer } from './observation.js';

/** By container: its pod's uid, or nothing when it is gone. */
type Told = Map<string, string | undefined>;

export class Inventory {
  private known: Map<string, string> | undefined;
  /** Stands for the present event stream. */
  private connection: object | undefined;
  /** What was told while lists were on their way: it may be newer than they are. */
  private readonly lists = new Set<Told>();

  /** The event stream tells from now on. */
  connected(): void {
    this.known = undefined;
    this.connection = {};
  }

  disconnected(): void {
    this.known = undefined;
    this.connection = undefined;
  }

  /** The ids of a pod's containers; undefined while the engine has to be asked. */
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

  /** Passes a whole list on, and goes by it from now on. */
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
