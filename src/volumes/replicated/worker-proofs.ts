/**
 * A worker is in no majority, so it asks a peer to make the read that proves that it lives (see `liveness.ts`). The
 * peer begins that read after the request has arrived, and the worker counts from before it sent the request.
 */
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import { isReady } from '../../api/readiness.js';
import { KUBELET_LABEL } from '../../api/skein/node-kinds.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Informer } from '../../client/informer.js';
import type { CopyTransport } from './transfer.js';

export interface WorkerProofsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: Random;
  readonly nodes: Pick<Informer<Node>, 'list'>;
  readonly transport: Pick<CopyTransport, 'askProof'>;
}

/** By volume, the version of its Lease. */
export type Versions = ReadonlyMap<string, string>;

/** After this long, the holder renews by a write instead. */
export const PROOF_MS = 1_500;
/** A worker that renews by writes asks this often whether it still must. */
const ASK_AGAIN_MS = 3_000;

export class WorkerProofs {
  private last: Versions | undefined;
  private askedMs = -Infinity;
  /** The peer that gave the last answer. Another is picked after two failures in a row. */
  private peer: string | undefined;

  constructor(private readonly deps: WorkerProofsDeps) {}

  /** Only while a peer answers for it. */
  mayBeQuiet(volume: string): boolean {
    if (this.deps.clock.monotonicMs() - this.askedMs >= ASK_AGAIN_MS) void this.read(volume);
    return this.last?.has(volume) === true;
  }

  /** Returns all Leases of this worker, although one volume authorizes the call. Never rejects. */
  async read(volume: string): Promise<Versions | undefined> {
    const { clock, log, transport } = this.deps;
    this.askedMs = clock.monotonicMs();
    const peer = this.peer ?? this.anyPeer();
    if (peer === undefined) return undefined;
    try {
      this.last = await withTimeout(clock, PROOF_MS, (signal) => transport.askProof(peer, volume, signal));
      this.peer = peer;
    } catch (error) {
      log.debug('a peer did not read the volume leases', { peer, error: errorText(error) });
      if (!this.last) this.peer = undefined;
      this.last = undefined;
    }
    return this.last;
  }

  private anyPeer(): string | undefined {
    const peers = this.deps.nodes.list().filter((one) => isReady(one) && !one.metadata.labels?.[KUBELET_LABEL]);
    return peers.length > 0 ? peers[this.deps.random.int(peers.length)]?.metadata.name : undefined;
  }
}
