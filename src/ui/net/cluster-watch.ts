/** Peers, roles and partitions as they change, as reported by every peer that this browser reaches. */
import { signal } from '@preact/signals';
import { withTimeout } from '../../base/timeout.js';
import type { PageClock } from '../page-clock.js';
import { changesBetween } from '../model/cluster-changes.js';
import { clusterState, type ClusterState, type Status } from '../model/cluster-state.js';
import { ApiFailure, type Api } from './api.js';

const EVERY_MS = 2_000;
const PATIENCE_MS = 2_000;
/** The number of past events to keep. */
const KEPT = 200;

export interface Happening {
  readonly id: number;
  readonly at: string;
  readonly text: string;
}

export class ClusterWatch {
  readonly state = signal<ClusterState | undefined>(undefined);
  /** The newest first. */
  readonly happenings = signal<readonly Happening[]>([]);
  /** Only administrators may see this. */
  readonly failure = signal<ApiFailure | undefined>(undefined);
  private count = 0;
  /** Whether all peers have been queried once, so that any later difference is a real change. */
  private settled = false;

  constructor(
    private readonly api: Api,
    private readonly clock: PageClock,
  ) {}

  start(): void {
    void this.run();
  }

  forget(): void {
    this.settled = false;
    this.state.value = undefined;
    this.happenings.value = [];
    this.failure.value = undefined;
  }

  private async run(): Promise<void> {
    for (;;) {
      const { token } = this.api;
      const asked = token.value;
      if (asked !== undefined && document.visibilityState === 'visible' && this.failure.value?.code !== 403) {
        const answers = await this.ask((own) => (this.state.value ??= clusterState([own])));
        if (answers.length > 0 && asked === token.value) this.take(clusterState(answers));
      }
      await this.clock.sleep(EVERY_MS);
    }
  }

  /**
   * The peer in use first. While nobody is missing it speaks for all.
   * @param onFirst hears of it before the others are asked, which takes long when they are gone
   */
  private async ask(onFirst: (own: Status) => void): Promise<Status[]> {
    const { current, peers } = this.api.link;
    const here = current.value.url;
    const own = await this.askOne(here);
    if (own?.view && own.peers.every(({ id }) => own.view?.members.includes(id))) return [own];
    if (own) onFirst(own);
    const others = peers.value.filter(({ url }) => url !== here);
    const answers = await Promise.all(others.map(({ url }) => this.askOne(url)));
    return [own, ...answers].filter((answer) => answer !== undefined);
  }

  private async askOne(url: string): Promise<Status | undefined> {
    try {
      return await withTimeout(this.clock, PATIENCE_MS, (late) =>
        this.api.jsonAt<Status>(url, '/skein/v1/status', late),
      );
    } catch (error) {
      if (error instanceof ApiFailure) this.failure.value = error;
      return undefined;
    }
  }

  private take(next: ClusterState): void {
    this.failure.value = undefined;
    const now = this.settled ? this.state.value : undefined;
    this.settled = true;
    const at = new Date(this.clock.nowMs()).toISOString();
    const fresh = now ? changesBetween(now, next).map((text) => ({ id: this.count++, at, text })) : [];
    if (fresh.length > 0) this.happenings.value = [...fresh.toReversed(), ...this.happenings.value].slice(0, KEPT);
    this.state.value = next;
  }
}
