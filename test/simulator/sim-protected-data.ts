/**
 * The volumes of a protected namespace in one simulated cluster: one list of rows, which is copied whole over the link.
 */
import type { Clock } from '../../src/base/clock.js';
import type { ClaimCopy, ClaimSource, ProtectedData } from '../../src/features/federation/protection/data.js';
import type { Links } from '../../src/features/federation/links/link.js';

const METHOD = 'sim.rows';

export class SimRows {
  /** What pods see. */
  rows: readonly number[] = [];
  /** What was there at each demotion. */
  readonly kept: (readonly number[])[] = [];
  /** False: copies do not arrive here. */
  isCopying = true;
  private copy: { readonly epoch: number; readonly rows: readonly number[]; readonly atMs: number } | undefined;
  /** The newest epoch in which this cluster was the home. */
  private homeEpoch = 0;
  private keptEpoch = 0;

  constructor(private readonly clock: Clock) {}

  serve(links: Links): void {
    links.onRequest(METHOD, () => ({ epoch: this.homeEpoch, rows: this.rows }));
  }

  get data(): ProtectedData {
    const done = Promise.resolve(undefined);
    return {
      offer: ({ epoch }, claims, isFinal) => {
        this.homeEpoch = Math.max(this.homeEpoch, epoch);
        const source: ClaimSource = {
          type: 'copied',
          source: {},
          final: isFinal ? `${epoch}/${this.rows.length}` : undefined,
        };
        return Promise.resolve(new Map(claims.map(({ metadata }) => [metadata.name ?? '', source])));
      },
      follow: ({ link, epoch }, claims) => {
        const atMs = this.clock.monotonicMs();
        const store = (answer: unknown) => {
          const sent = answer as { epoch: number; rows: number[] };
          const isNewer = sent.epoch === epoch && epoch > this.homeEpoch && atMs > (this.copy?.atMs ?? 0);
          if (isNewer && this.isCopying) this.copy = { ...sent, atMs };
        };
        link.request(METHOD, {}).then(store, () => undefined);
        const { copy } = this;
        const state: ClaimCopy =
          copy?.epoch === epoch ? { ageMs: atMs - copy.atMs, snapshot: `${epoch}/${copy.rows.length}` } : {};
        return Promise.resolve(new Map(claims.map(({ claim }) => [claim.metadata.name ?? '', state])));
      },
      promote: ({ epoch }) => {
        if (this.copy && this.copy.epoch > this.homeEpoch) this.rows = this.copy.rows;
        this.homeEpoch = Math.max(this.homeEpoch, epoch);
        return done;
      },
      demote: ({ epoch }) => {
        if (epoch > this.keptEpoch) this.kept.push(this.rows);
        this.keptEpoch = epoch;
        return done;
      },
      prefetch: (_namespace, images) =>
        Promise.resolve(
          images.filter((image) => !image.startsWith('app:')).map((image) => `image ${image} is missing`),
        ),
      release: () => {
        // Epochs begin again in the next protection.
        [this.copy, this.homeEpoch, this.keptEpoch] = [undefined, 0, 0];
        return done;
      },
    };
  }
}
