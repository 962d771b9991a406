/**
 * What this peer does for the backup controllers. Only peers run restic: a worker's volume passes through one, and the
 * worker learns nothing of the target.
 */
import { join, resolve } from 'node:path';
import { NoteReader } from '../../../api/backups/archive-note.js';
import { IMAGES_FILE, STORE_FILE, volumeFile, type BackupName } from '../../../api/backups/catalog.js';
import { BACKUP_NAMESPACE, type BackupTarget, type NotedPart, type Part } from '../../../api/backups/resources.js';
import { credentialsIn } from '../../../api/backups/target.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { NODES, SECRETS } from '../../../api/resource.js';
import type { Clock } from '../../../base/clock.js';
import type { Client } from '../../../client/client.js';
import type { BackupActions, OpenTarget, Staging, VolumeJob } from '../controllers/actions.js';
import type { Hook } from '../controllers/hooks.js';
import type { Command } from '../../../platform/host/command.js';
import type { Bytes, PipedDeps } from '../../../platform/host/piped-command.js';
import type { BlobStore } from '../../registry/blobs/blob-store.js';
import type { SharedBlobs } from '../../registry/blobs/shared-blobs.js';
import { packBlobs, unpackBlobs } from '../node/image-archive.js';
import {
  sendArchive,
  sendPathArchive,
  withArchive,
  withPathArchive,
  type ArchiveDestination,
} from '../node/node-archives.js';
import { nodeStaging, stageArchive } from '../node/node-staging.js';
import { runInPod } from '../node/pod-command.js';
import { Repository } from '../node/repository.js';
import { checkRestic, Restic } from '../node/restic.js';
import type { BackupDeps } from './store-backup.js';
import type { NodeHandlers } from '../../../client/node-calls/calls.js';
import type { NodeServers } from '../../../cluster/network/node-servers.js';
import { delegate, delegationHandlers, type Delegated } from './delegation.js';
import { captureStore, readObjects } from './store-capture.js';
import { removeTree } from './scratch.js';
import { readThrough, tryRestore } from './trial-restore.js';

export interface PeerBackupsDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly command: Command;
  readonly store: BackupDeps;
  readonly servers: Pick<NodeServers, 'kubelet' | 'calls'>;
  readonly hasMajority: () => boolean;
  readonly registry: () => Promise<{ readonly store: BlobStore; readonly blobs: SharedBlobs }>;
}

/** Headers and padding make an archive of many small files several times their size. */
const maxArchiveBytes = (capacityBytes: number) => 4 * capacityBytes + 2 ** 30;

async function saveNoted(repository: Repository, name: BackupName, file: string, content: Bytes): Promise<NotedPart> {
  const reader = new NoteReader();
  const part = await repository.savePart(name, file, reader.read(content));
  return { ...part, note: reader.note() };
}

export class PeerBackups implements BackupActions {
  readonly clusterId: string;
  private readonly piped: PipedDeps;
  private readonly cache: string;
  private ownBytes = 0;
  private delegatedBytes = 0;
  private cleaned: Promise<void> | undefined;

  constructor(
    private readonly deps: PeerBackupsDeps,
    private readonly nodeName: string,
    dataDir: string,
  ) {
    this.clusterId = deps.store.facts.clusterId;
    this.piped = { command: deps.command, scratch: resolve(join(dataDir, 'backups', 'scratch')) };
    this.cache = resolve(join(dataDir, 'backups', 'cache'));
  }

  hasMajority(): boolean {
    return this.deps.hasMajority();
  }

  movedBytes(): number {
    return this.ownBytes + this.delegatedBytes;
  }

  holdInstant(node: string, volumes: readonly string[], signal: AbortSignal) {
    return this.deps.servers.calls.call(node, 'archives.hold', { volumes }, { signal });
  }

  runHook(hook: Hook, signal: AbortSignal): Promise<void> {
    return runInPod(this.deps, hook, signal);
  }

  staging(signal: AbortSignal): Staging {
    return nodeStaging(this.deps.servers.calls, signal);
  }

  async open(target: BackupTarget, signal: AbortSignal): Promise<OpenTarget> {
    const { deps } = this;
    const repository = await this.repository(target, signal, this.cache);
    return {
      list: () => repository.list(),
      create: () => repository.create(),
      removeStaleLocks: () => repository.removeStaleLocks(),
      forget: (snapshots) => repository.forget(snapshots),
      prune: (repack) => repository.prune(repack),
      manifestOf: (backup) => repository.manifestOf(backup),
      capture: async (withKeys) => {
        const { objects, files } = await captureStore(deps.store, withKeys);
        return { objects, commit: (manifest) => repository.commit(manifest, files) };
      },
      saveVolume: async (name, job, overdue) => {
        const either = AbortSignal.any([signal, overdue]);
        return this.saveVolume(await this.repository(target, either, this.cache), { target, name, job }, either);
      },
      savePath: async (name, path, overdue) => {
        const either = AbortSignal.any([signal, overdue]);
        const own = await this.repository(target, either, this.cache);
        const file = volumeFile(path.namespace, path.claim);
        return withPathArchive(deps.servers.calls, path, either, (content) => saveNoted(own, name, file, content));
      },
      loadPath: async (saved, replace) => {
        let notes: string[] = [];
        await repository.readPart(saved, async (content) => {
          notes = await sendPathArchive(deps.servers.calls, saved, replace, signal, content);
        });
        return notes;
      },
      saveImages: async (name, wanted) => {
        const { blobs } = await deps.registry();
        return repository.savePart(
          name,
          IMAGES_FILE,
          packBlobs(wanted, (digest, size) => blobs.open({ digest, size })),
        );
      },
      // The trial runs without the cache, which new machines would not have either.
      tryRestore: async (backup) => {
        const uncached = await this.repository(target, signal, undefined);
        const load = (part: Part, volume: ArchiveDestination['volume']) =>
          this.loadVolume(uncached, part, { node: this.nodeName, volume }, signal);
        return tryRestore({ ...this.piped, repository: uncached, load, signal }, backup);
      },
      objectsOf: async (backup, wanted) => {
        let found: Awaited<ReturnType<typeof readObjects>> = [];
        await repository.readFile(
          backup,
          STORE_FILE,
          async (content) => void (found = await readObjects(content, wanted)),
        );
        return found;
      },
      loadVolume: (part, node, volume) => this.loadVolume(repository, part, { node, volume }, signal),
      loadImages: (part, wanted) => this.loadImages(repository, part, wanted),
      verify: (part) => readThrough(repository, part),
      stage: async (successor) => {
        let notes: readonly string[] = [];
        await repository.readPart(successor.part, async (content) => {
          notes = await stageArchive(deps.servers.calls, successor, signal, content);
        });
        return notes;
      },
    };
  }

  /** Saves a volume of this machine for the peer that runs the backup. */
  handlers(): NodeHandlers {
    const save = (work: Delegated, signal: AbortSignal) => this.saveOwnVolume(work, signal);
    return delegationHandlers({ ...this.deps, cluster: this.clusterId, save, movedBytes: () => this.ownBytes });
  }

  private async saveOwnVolume({ target, name, job }: Delegated, signal: AbortSignal): Promise<NotedPart> {
    return this.stream(
      await this.repository(target, signal, this.cache),
      name,
      { ...job, node: this.nodeName },
      signal,
    );
  }

  private async saveVolume(repository: Repository, work: Delegated, signal: AbortSignal): Promise<NotedPart> {
    const { name, job } = work;
    const isPeer = (await this.deps.client.get(NODES, '', job.node)).metadata.labels?.[KUBELET_LABEL] === undefined;
    if (!isPeer) return this.stream(repository, name, job, signal, maxArchiveBytes(job.capacityBytes));
    const { clock, servers } = this.deps;
    const onBytes = (bytes: number) => void (this.delegatedBytes += bytes);
    const part =
      job.node === this.nodeName ? undefined : await delegate({ clock, calls: servers.calls, onBytes }, work, signal);
    return part ?? this.stream(repository, name, job, signal);
  }

  private stream(
    repository: Repository,
    name: BackupName,
    job: VolumeJob,
    signal: AbortSignal,
    maxBytes?: number,
  ): Promise<NotedPart> {
    const file = volumeFile(job.namespace, job.claim);
    return withArchive(this.deps.servers.calls, { ...job, maxBytes }, signal, (content) =>
      saveNoted(repository, name, file, content),
    );
  }

  private async loadVolume(
    repository: Repository,
    part: Part,
    place: Omit<ArchiveDestination, 'archiveBytes'>,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    let notes: string | undefined;
    await repository.readPart(part, async (content) => {
      notes = await sendArchive(this.deps.servers.calls, { ...place, archiveBytes: part.bytes }, signal, content);
    });
    return notes;
  }

  private async loadImages(repository: Repository, part: Part, wanted: ReadonlyMap<string, number>): Promise<void> {
    const { store, blobs } = await this.deps.registry();
    await repository.readPart(part, async (content) => {
      await unpackBlobs(content, async (digest, blob) => (wanted.has(digest) ? store.put(digest, blob) : undefined));
    });
    for (const [digest, size] of wanted) await blobs.replicate({ digest, size });
  }

  private async repository(target: BackupTarget, signal: AbortSignal, cache: string | undefined): Promise<Repository> {
    // What an agent left that was killed.
    await (this.cleaned ??= removeTree(this.deps.command, this.piped.scratch).catch((error: unknown) => {
      this.cleaned = undefined;
      throw error;
    }));
    const secret = await this.deps.client.get(SECRETS, BACKUP_NAMESPACE, target.secretName);
    const onBytes = (bytes: number) => void (this.ownBytes += bytes);
    const deps = { ...this.piped, clock: this.deps.clock, onBytes, cache, machine: `node ${this.nodeName}` };
    await checkRestic(deps);
    return new Repository(new Restic(deps, target, credentialsIn(secret), signal));
  }
}
