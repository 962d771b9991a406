/**
 * Stops a peer that has missed its removal. Nobody sends it the new registry, so it learns of the removal only when
 * another peer refuses it. Until it reaches one, it cannot tell its removal from a partition.
 */
import { existsSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import type { Refusal } from '../p2p/libp2p/refusals.js';
import type { PeerRegistry } from '../store/replication/peer-registry.js';
import type { Replica } from '../store/replication/replica.js';
import { majorityState } from './majority-state.js';
import { RemovedError } from '../platform/host/removed.js';
import { REMOVED, removedText } from './peer-allowlist.js';

export interface RemovalGuardDeps {
  readonly clock: Clock;
  readonly transport: { refusals(): readonly Refusal[] };
  readonly replica: Pick<Replica, 'registry' | 'view'>;
  /** Whether this peer's own store records its removal. */
  readonly isRevoked: () => boolean;
  /** Called when the node has stopped. */
  readonly endPods: () => Promise<void>;
  readonly onFailure: (error: unknown) => void;
}

const LOOK_MS = 250;

/**
 * Only a registered full peer is believed, so two peers that have removed each other both go on. So does a part with a
 * majority, which a forced removal in a minority must not stop.
 */
export function isToldOfRemoval(
  refusals: readonly Refusal[],
  registry: PeerRegistry | undefined,
  voters: readonly string[],
): boolean {
  const isProof = ({ by, reason, peer }: Refusal) =>
    by === 'peer' && reason === REMOVED && registry?.peers.some(({ id, witness }) => id === peer && !witness);
  return refusals.some(isProof) && !majorityState(registry, voters).held;
}

/** The guard must be started before the mesh, and so stops after the node. */
export class RemovalGuard implements Service {
  readonly name = 'removal-guard';
  /** The file holds the removed peer's id, so it does not apply to a later identity of the machine. */
  private readonly marker: string;
  private cancel: Cancel | undefined;
  private ending: Promise<void> | undefined;

  constructor(
    private readonly deps: RemovalGuardDeps,
    private readonly peerId: string,
    private readonly dataDir: string,
  ) {
    this.marker = join(dataDir, 'removed');
  }

  async start(): Promise<void> {
    const { clock, endPods, onFailure } = this.deps;
    if (existsSync(this.marker) && readFileSync(this.marker, 'utf8') === this.peerId) {
      const error = this.error();
      await endPods().catch((cause: unknown) => Promise.reject(new Error(error.message, { cause })));
      throw error;
    }
    this.cancel = clock.interval(LOOK_MS, () => {
      if (!this.ending && !this.deps.isRevoked() && this.isTold()) this.ending = this.mark().catch(onFailure);
    });
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.ending?.then(this.deps.endPods);
  }

  /** Rejects if the removal is known by now. A removed machine starts nothing more: its pods run elsewhere. */
  async check(): Promise<void> {
    if (this.deps.isRevoked()) this.ending ??= Promise.resolve();
    else if (this.isTold()) this.ending ??= this.mark().catch(this.deps.onFailure);
    if (!this.ending) return;
    await this.ending;
    throw this.error();
  }

  /** A step of the start that does the {@link check}. */
  get checkpoint(): Service {
    return { name: 'not-removed', start: () => this.check(), stop: () => Promise.resolve() };
  }

  private isTold(): boolean {
    const { transport, replica } = this.deps;
    const refusals = transport.refusals();
    return refusals.length > 0 && isToldOfRemoval(refusals, replica.registry, replica.view?.voters ?? []);
  }

  private async mark(): Promise<void> {
    await writeFile(this.marker, this.peerId);
    this.deps.onFailure(this.error());
  }

  private error(): Error {
    return new RemovedError(removedText(this.dataDir));
  }
}
