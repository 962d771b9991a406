/**
 * Lets this machine act as the node of its name, unless another machine of the cluster does: one came under the same
 * name while this one was off. Then nothing of that node's pods runs here, and the agent is a peer like all until the
 * name is its own again.
 */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pollUntil } from '../base/poll.js';
import type { Service } from '../base/lifecycle.js';
import type { Readable } from 'node:stream';
import { ApiError } from '../api/errors.js';
import type { Cancel, Clock } from '../base/clock.js';
import { errorText, type Logger } from '../base/log.js';
import { holderOf, type PeerRegistry, type RegisteredPeer } from '../store/replication/peer-registry.js';

export interface LocalNode extends Service {
  importImage(archive: Readable): Promise<readonly string[]>;
  /** Prepares for the machine's shutdown. It takes a limited time, and does not reject. */
  shutDown(): Promise<void>;
}

/** Says, in a data directory, that the next start may give this machine another name. */
export const NAME_TAKEN_FILE = 'name-taken';

export interface NodeNameClaimDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** Returns the cluster's registered peers, as far as this peer knows. */
  readonly registry: () => PeerRegistry | undefined;
  /** Whether it knows what the others know. */
  readonly isCurrent: () => boolean;
  /** A node that has not been started. */
  readonly create: () => Promise<LocalNode>;
  /** Ends what runs here of the node's pods, while there is no node. */
  readonly endPods: () => Promise<void>;
  /** Notifies the other peers that this peer represents no node. */
  readonly tell: (displaced: boolean) => void;
}

const LOOK_MS = 1_000;
/** How long a start waits for what the others know, in milliseconds: a machine that boots alone has to go on. */
const PATIENCE_MS = 5_000;
const POLL_MS = 50;

/** What to do about two machines of one name. */
export const takenText = (name: string, holder: Pick<RegisteredPeer, 'id'>): string =>
  `another machine of this cluster is the node "${name}": start this one with another --name, or remove the other ` +
  `(skein peer remove ${holder.id})`;

export class NodeNameClaim implements LocalNode {
  readonly name = 'node-seat';
  private node: LocalNode | undefined;
  private holder: RegisteredPeer | undefined;
  private looking: Promise<void> | undefined;
  private cancel: Cancel = () => undefined;

  constructor(
    private readonly deps: NodeNameClaimDeps,
    private readonly self: { readonly id: string; readonly name: string },
    private readonly dataDir: string,
  ) {}

  /** Rejects when the node cannot start. */
  async start(): Promise<void> {
    const { clock, registry, isCurrent } = this.deps;
    const isAlone = () => (registry()?.peers ?? []).every(({ id }) => id === this.self.id);
    await pollUntil(clock, POLL_MS, PATIENCE_MS, () => isAlone() || isCurrent());
    await this.look();
    this.cancel = clock.interval(LOOK_MS, () => {
      this.looking ??= this.look()
        .catch((error: unknown) => {
          this.deps.log.error('this machine cannot act as a node; trying again', { error: errorText(error) });
        })
        .finally(() => (this.looking = undefined));
    });
  }

  async stop(): Promise<void> {
    this.cancel();
    await this.looking;
    await this.node?.stop();
  }

  async shutDown(): Promise<void> {
    await this.node?.shutDown();
  }

  importImage(archive: Readable): Promise<readonly string[]> {
    if (this.node) return this.node.importImage(archive);
    const why = this.holder ? takenText(this.self.name, this.holder) : 'the node of this machine is not up';
    return Promise.reject(new ApiError(503, 'ServiceUnavailable', why));
  }

  private async look(): Promise<void> {
    const { deps, self } = this;
    const registry = deps.registry();
    const holder = registry && holderOf(registry, self);
    if (!holder && this.node) return;
    if (!holder) {
      const node = await deps.create();
      await node.start();
      this.node = node;
      if (this.holder) deps.log.info('this machine acts as a node again', { node: self.name });
      this.holder = undefined;
      deps.tell(false);
      await rm(join(this.dataDir, NAME_TAKEN_FILE), { force: true });
      return;
    }
    if (holder.id === this.holder?.id) return;
    deps.log.error(takenText(self.name, holder));
    deps.tell(true);
    await writeFile(join(this.dataDir, NAME_TAKEN_FILE), `${self.name}\n`);
    await this.node?.stop();
    this.node = undefined;
    await deps.endPods();
    this.holder = holder;
  }
}
