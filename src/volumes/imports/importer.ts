/**
 * Carries out the import command (see api/storage/imports.ts) on this machine's volumes.
 *
 * The caller may be any user of the pod's namespace. So the command reaches only marked claims that the pod may write
 * to, it stays within their quota, and it replaces and removes no file but those of an unfinished load.
 */
import { readlink } from 'node:fs/promises';
import { addAbortSignal, type Readable } from 'node:stream';
import { pollUntil } from '../../base/poll.js';
import type { Stored } from '../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../api/resource.js';
import { annotationOf, capacityOf, COPIES, isReservedFor, SKEIN_DRIVER } from '../../api/storage/claims.js';
import {
  IMPORT_MARK,
  importMarkOf,
  MAX_HIDDEN_PATHS,
  type ImportReply,
  type ImportRequest,
  type ImportResults,
} from '../../api/storage/imports.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import type { Client } from '../../client/client.js';
import type { Command } from '../../platform/host/command.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import { Refusal } from '../archives/archive-error.js';
import { refuseUnlessEmpty, SPARED_BY_LOAD, VolumeFiller } from '../archives/volume-filler.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { CopyState } from '../replicated/replicator.js';
import { openSubPath } from '../mounts/sub-path.js';
import { archiveOf, digestOf } from './tree-digest.js';

const HEARTBEAT_MS = 1_000;
const COPY_POLL_MS = 200;
const MAX_VOLUMES = 4;
/** One namespace cannot take all places. */
const MAX_VOLUMES_PER_NAMESPACE = 2;
/** A load ends when it has waited this long for its client. */
const STALL_MS = 120_000;
const ACTIONS: readonly unknown[] = ['room', 'load', 'digest', 'replicate'] satisfies (keyof ImportResults)[];

export interface ImporterDeps {
  readonly client: Pick<Client, 'get'>;
  readonly clock: Clock;
  readonly command: Command;
  readonly pool: MachinePool;
  /** The mount of the volume's journal, beside which nothing may write. */
  readonly mountOf?: (volume: string) => Promise<string | undefined>;
  /** Whether this machine holds the Lease of a replicated volume. */
  readonly holds: (volume: string) => boolean;
  /** See `Replicator.outdateCopies`. */
  readonly outdateCopies: (volume: string) => Promise<void>;
  /** Starts a copy of a replicated volume. The result tells whether it has arrived. */
  readonly copyNow: (volume: string) => () => CopyState;
}

export interface ImportStreams {
  readonly stdin: Readable | undefined;
  readonly onStdout: (data: Uint8Array) => unknown;
  readonly signal: AbortSignal;
}

interface Target {
  readonly name: string;
  readonly root: string;
  readonly bytes: number;
  readonly isReplicated: boolean;
}

interface Running {
  readonly namespace: string;
  readonly abort: AbortController;
  readonly ended: Promise<unknown>;
}

function requestOf(text: string): Required<ImportRequest> {
  const request: unknown = JSON.parse(text);
  const { action, claim, path = '', hidden = [] } = isRecord(request) ? request : {};
  const isPath = (value: unknown) => typeof value === 'string' && !value.includes('\0');
  const isValid = Array.isArray(hidden) && hidden.length <= MAX_HIDDEN_PATHS && [claim, path, ...hidden].every(isPath);
  if (!isValid || !ACTIONS.includes(action)) throw new Refusal('the import request is malformed');
  return { action, claim, path, hidden } as Required<ImportRequest>;
}

export class Importer {
  private readonly filler: VolumeFiller;
  private readonly running = new Map<string, Running>();

  constructor(private readonly deps: ImporterDeps) {
    this.filler = new VolumeFiller(deps.command, deps.pool);
  }

  async run(pod: Stored<Pod>, text: string, { stdin, onStdout, signal }: ImportStreams): Promise<void> {
    const reply = (line: ImportReply) => onStdout(Buffer.from(`${JSON.stringify(line)}\n`));
    const progress = { bytes: 0 };
    const stopHeartbeat = this.deps.clock.interval(HEARTBEAT_MS, () => void reply(progress));
    try {
      const request = requestOf(text);
      const target = await this.targetOf(pod, request.claim);
      const result = await this.alone(pod.metadata.namespace, target.name, (superseded) =>
        this.act(request, target, stdin, progress, AbortSignal.any([signal, superseded])),
      );
      // If the volume has moved meanwhile, the result describes files that no pod will see.
      await this.targetOf(pod, request.claim);
      await reply({ result });
    } finally {
      stopHeartbeat();
      // Unread input would keep the connection from closing.
      stdin?.destroy();
    }
  }

  /** A new command ends the earlier one on its volume, whose client may have gone without closing the connection. */
  private async alone<T>(namespace: string, volume: string, work: (superseded: AbortSignal) => Promise<T>): Promise<T> {
    const earlier = this.running.get(volume);
    if (!earlier && this.running.size >= MAX_VOLUMES)
      throw new Refusal(`this machine imports into ${MAX_VOLUMES} volumes already; try again later`);
    const own = [...this.running.values()].filter((one) => one.namespace === namespace).length;
    if (!earlier && own >= MAX_VOLUMES_PER_NAMESPACE)
      throw new Refusal(`this machine imports into ${own} volumes of this namespace already; try again later`);
    earlier?.abort.abort(new Refusal('another import into this volume has begun'));
    const abort = new AbortController();
    const result = Promise.resolve(earlier?.ended).then(() => work(abort.signal));
    // error-exempt: it is awaited below.
    const entry = { namespace, abort, ended: result.catch(() => undefined) };
    this.running.set(volume, entry);
    try {
      return await result;
    } catch (error) {
      abort.signal.throwIfAborted();
      throw error;
    } finally {
      if (this.running.get(volume) === entry) this.running.delete(volume);
    }
  }

  private async targetOf({ metadata, spec }: Stored<Pod>, claimName: string): Promise<Target> {
    const { client, pool, holds } = this.deps;
    const isWritable = spec?.volumes?.some(
      ({ persistentVolumeClaim: source }) => source?.claimName === claimName && !source.readOnly,
    );
    if (!isWritable) throw new Refusal(`the pod cannot write to the claim ${claimName}`);
    const claim = await client.get(PERSISTENTVOLUMECLAIMS, metadata.namespace, claimName);
    if (importMarkOf(claim) === undefined)
      throw new Refusal(`the claim ${claimName} lacks the annotation ${IMPORT_MARK}`);
    if (!claim.spec?.volumeName || claim.spec.accessModes?.every((mode) => mode === 'ReadOnlyMany'))
      throw new Refusal(`the claim ${claimName} has no writable volume`);
    const volume = await client.get(PERSISTENTVOLUMES, '', claim.spec.volumeName);
    if (!isReservedFor(volume, claim) || volume.spec?.csi?.driver !== SKEIN_DRIVER)
      throw new Refusal(`the claim ${claimName} has no volume of one of skein's own storage classes`);
    const name = volume.spec.csi.volumeHandle;
    const root = (await this.deps.mountOf?.(name)) ?? (await pool.find(name));
    const isReplicated = annotationOf(volume, COPIES) !== undefined;
    if (root === undefined || (isReplicated && !holds(name)))
      throw new Refusal(`the volume of the claim ${claimName} is not written on this machine`);
    return { name, root, isReplicated, bytes: capacityOf(volume).value };
  }

  private async act(
    { action, claim, path, hidden }: Required<ImportRequest>,
    target: Target,
    stdin: Readable | undefined,
    progress: { bytes: number },
    signal: AbortSignal,
  ): Promise<ImportResults[keyof ImportResults]> {
    signal.throwIfAborted();
    if (action === 'room') return { bytes: await this.filler.roomAt(target.root, SPARED_BY_LOAD) };
    if (action === 'replicate') return this.replicated(target, signal);
    const { file } = await openSubPath(target.root, path);
    try {
      // The descriptor leads to the same directory whatever is renamed meanwhile.
      const directory = `/proc/${await readlink('/proc/self')}/fd/${file.descriptor}/.`;
      if (action === 'digest')
        return await digestOf(counted(archiveOf(directory, { hidden }), progress, signal), hidden);
      if (!stdin) throw new Refusal('a load needs an archive on standard input');
      await refuseUnlessEmpty(claim, directory);
      const filling = { ...target, directory, isInUse: true, keepsQuota: true, archiveBytes: undefined };
      const archive = addAbortSignal(signal, stdin).on('error', () => undefined);
      return {
        notes: await this.filler.fill({ ...filling, spared: SPARED_BY_LOAD }, unlessStalled(archive, this.deps.clock)),
      };
    } finally {
      await file.close();
    }
  }

  private async replicated({ name, isReplicated }: Target, signal: AbortSignal): Promise<ImportResults['replicate']> {
    const { clock, holds, copyNow } = this.deps;
    if (!isReplicated) return { state: 'local' };
    await this.deps.outdateCopies(name);
    const copyState = copyNow(name);
    let state = copyState();
    await pollUntil(clock, COPY_POLL_MS, Infinity, () => !holds(name) || (state = copyState()) !== 'pending', signal);
    if (state !== 'pending' && holds(name)) return { state };
    throw new Refusal(`this machine has lost the volume ${name}`);
  }
}

/** Only the time in which the reader waits counts, so a slow disk does not end the load. */
async function* unlessStalled(archive: Readable, clock: Clock): Bytes {
  const watch = () => clock.timer(STALL_MS, () => archive.destroy(new Refusal('the client has stopped sending')));
  let cancel = watch();
  try {
    for await (const chunk of archive as Bytes) {
      cancel();
      yield chunk;
      cancel = watch();
    }
  } finally {
    cancel();
  }
}

async function* counted(content: Bytes, progress: { bytes: number }, signal: AbortSignal): Bytes {
  for await (const chunk of content) {
    signal.throwIfAborted();
    progress.bytes += chunk.length;
    yield chunk;
  }
}
