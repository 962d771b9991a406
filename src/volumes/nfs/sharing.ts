/**
 * Handles volumes of a class with `nfs: 'true'` on this node: it serves the local ones and mounts those of other nodes.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { isShuttingDown } from '../../api/skein/maintenance.js';
import { annotationOf, COPIES, isSharedOverNfs, nodesOfVolume } from '../../api/storage/claims.js';
import type { Node, PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { mountsNfs } from '../../api/workers/nodes.js';
import type { Lister } from '../../client/informer.js';
import type { VolumePool } from '../pool/volume-pool.js';
import type { ReplicatedVolumes } from '../replicated/replicated-volumes.js';
import { volumeUsers } from '../replicated/volume-users.js';
import { VolumeError } from '../volume-error.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import { NfsExports } from './exports.js';
import { isOverdue, mayMount, serverOf, shouldHandOver, shutsDownAlone } from './plan.js';
import { SharedMounts } from './shared-mounts.js';

export interface NfsSharingDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly command: Command;
  readonly pool: Pick<VolumePool, 'find'>;
  readonly volumes: Lister<PersistentVolume>;
  readonly nodes: Lister<Node>;
  readonly calls: NodeCalls;
  readonly replicated: Pick<ReplicatedVolumes, 'leases' | 'leaseOf' | 'killUsers'>;
}

const SWEEP_MS = 1_000;

export class NfsSharing {
  readonly exports: NfsExports;
  readonly mounts: SharedMounts;
  private readonly cancels: readonly Cancel[];

  constructor(
    private readonly deps: NfsSharingDeps & { readonly pods: Lister<Pod> & { readonly hasSynced: boolean } },
    private readonly self: string,
    private readonly dataDir: string,
  ) {
    this.exports = new NfsExports(
      {
        ...deps,
        isWelcome: ({ worker }) => !worker || mayMount(worker, this.nodeNamed(worker.name)),
        isShuttingDown: () => isShuttingDown(this.nodeNamed(self)),
        refusal: (volume) => this.refusal(volume),
        open: (volume) => this.open(volume),
      },
      dataDir,
    );
    this.mounts = new SharedMounts(
      {
        ...deps,
        isAllowed: () => mountsNfs(this.nodeNamed(self)),
        isOverdue: (uid) =>
          deps.pods.hasSynced &&
          isOverdue(
            deps.pods.list().find(({ metadata }) => metadata.uid === uid),
            deps.clock.nowMs(),
          ),
        serverOf: (volume) => this.serverOf(volume),
        takeOver: async (volume) => (await this.open(volume)).term,
        kill: (volume, mounts) => deps.replicated.killUsers(volume, mounts),
      },
      self,
      dataDir,
    );
    this.cancels = [this.exports, this.mounts].map((part) => this.keepSweeping(part));
  }

  /** Servers and mounts stay, because containers keep running. */
  stop(): void {
    for (const cancel of this.cancels) cancel();
    this.mounts.close();
  }

  private keepSweeping(part: { sweep(): Promise<void> }): Cancel {
    let running: Promise<void> | undefined;
    return this.deps.clock.interval(SWEEP_MS, () => {
      running ??= part
        .sweep()
        .catch((error: unknown) => this.deps.log.warn('failed to reconcile NFS volumes', { error: errorText(error) }))
        .finally(() => (running = undefined));
    });
  }

  private readonly nodeNamed = (name: string) => this.deps.nodes.get('', name);

  private serverOf(name: string): string | undefined {
    const volume = this.deps.volumes.get('', name);
    const { self, nodeNamed } = this;
    return volume && serverOf({ volume, lease: this.deps.replicated.leaseOf(name), nodeNamed, self });
  }

  private async refusal(name: string): Promise<string | undefined> {
    const volume = this.deps.volumes.get('', name);
    const { self, nodeNamed } = this;
    if (!volume || !isSharedOverNfs(volume) || !nodesOfVolume(volume).includes(self))
      return 'it has no such volume that is shared over NFS';
    const isOver = shutsDownAlone(this.deps.nodes.list(), self);
    if (!(isOver || shouldHandOver({ volume, nodeNamed, self })) || (await volumeUsers(this.dataDir)).has(name))
      return undefined;
    return isShuttingDown(nodeNamed(self)) ? 'it shuts down' : 'it is cordoned, and hands the volume to another node';
  }

  private async open(name: string): Promise<{ path: string; term: number }> {
    const { pool, replicated, volumes } = this.deps;
    const volume = volumes.get('', name);
    const isReplicated = volume !== undefined && annotationOf(volume, COPIES) !== undefined;
    if (isReplicated) await replicated.leases.acquire(name);
    const [path, term] = [await pool.find(name), isReplicated ? replicated.leases.holding().get(name) : 0];
    if (path === undefined) throw new VolumeError('the data of the volume is not on its machine');
    if (term === undefined) throw new VolumeError('it has lost the write lease');
    return { path, term };
  }
}
