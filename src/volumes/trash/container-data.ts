/**
 * Copies what a Compose container has in volumes without a claim to the trash, whatever removes it: `down`, a drain or
 * its own restarts. The container must have exited, and stays until the copy is on the disk.
 */
import { mkdir, opendir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Stored } from '../../api/object.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { annotatedList, FILLED_VOLUMES } from '../../api/skein/docker-annotations.js';
import { anonymousClaimName, anonymousDirectory, containerDataPrefix } from '../../api/storage/container-data.js';
import type { Pod } from '../../api/types/core-v1.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { localVolumePath } from '../mounts/pod-volumes.js';
import { PoolError, PoolTooSmallError, type VolumePool } from '../pool/volume-pool.js';
import type { Trash } from './trash.js';

const REASON = 'ContainerRemoved';
const MIB = 2 ** 20;
const DEFAULT_BYTES = 10 * 2 ** 30;
/** A file system without a block device shows no progress, so the time is ample. */
const waitingFor = (disk: string) => ({ timeoutMs: 6 * 3_600_000, disk });
/** Further entries of a namespace expire as deleted data does, so that a crash loop does not fill the pool. */
const MAX_SET_ASIDE = 20;

interface Directory {
  readonly hostPath: string;
  readonly containerPath: string;
}

export interface LeavingContainer {
  readonly name: string;
  readonly attempt: number;
  /** The image's `VOLUME`s that the runtime removes with it. */
  readonly volumes: readonly Directory[];
  /** The pod's own volumes go with it. */
  readonly isLast: boolean;
}

export interface ContainerDataDeps {
  readonly pool: VolumePool;
  readonly trash: Pick<Trash, 'put' | 'list' | 'eraseScratch'>;
  readonly command: Command;
  readonly dataDir: string;
}

/** 400d1ee9 made an emptyDir of each anonymous volume. Later releases list theirs with a path. */
function emptyDirsOf({ metadata, spec }: Stored<Pod>, container: string, dataDir: string): Directory[] {
  const filled = annotatedList(metadata, FILLED_VOLUMES);
  return (spec?.containers.find(({ name }) => name === container)?.volumeMounts ?? []).flatMap(
    ({ name, mountPath }) => {
      const volume = spec?.volumes?.find((one) => one.name === name && one.emptyDir && !one.emptyDir.medium);
      const hostPath = volume && localVolumePath(join(dataDir, 'pods', metadata.uid), volume);
      return hostPath && !filled.includes(`${name}:${mountPath}`) ? [{ hostPath, containerPath: mountPath }] : [];
    },
  );
}

async function hasFiles(path: string): Promise<boolean> {
  try {
    for await (const _ of await opendir(path)) return true;
    return false;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}

/** Makes a volume of a new claim's size, or a plain directory if the pool lacks the room. Resolves with its size. */
async function makeRoom(
  pool: VolumePool,
  volume: string,
  usedBytes: number,
): Promise<{ bytes: number; isPlain: boolean }> {
  const wanted = Math.max(DEFAULT_BYTES, 2 * usedBytes);
  let bytes = wanted;
  try {
    await pool.create(volume, bytes).catch((error: unknown) => {
      if (!(error instanceof PoolTooSmallError)) throw error;
      bytes = Math.floor((0.9 * error.poolBytes) / MIB) * MIB;
      return pool.create(volume, bytes);
    });
    if ((await pool.use(volume)).availableBytes > 1.25 * usedBytes)
      return { bytes, isPlain: pool.unlimited !== undefined };
    await pool.remove(volume);
  } catch (error) {
    if (!(error instanceof PoolError)) throw error;
  }
  await pool.create(volume, wanted, true);
  return { bytes: wanted, isPlain: true };
}

export async function keepContainerData(
  deps: ContainerDataDeps,
  pod: Stored<Pod>,
  container: LeavingContainer,
): Promise<void> {
  const { pool, trash, command } = deps;
  const { namespace, uid, labels } = pod.metadata;
  const directories: Directory[] = [];
  for (const one of [...container.volumes, ...(container.isLast ? emptyDirsOf(pod, container.name, deps.dataDir) : [])])
    if (await hasFiles(one.hostPath)) directories.push(one);
  if (directories.length === 0) return;
  const volume = `${containerDataPrefix(uid, container.name)}${container.attempt}`;
  const entries = (await trash.list()).filter(
    ({ reason, claim }) => reason === REASON && claim?.namespace === namespace,
  );
  if (entries.some((one) => one.volume === volume)) return;
  const sizes = await runOrThrow(
    command,
    'du',
    ['-smc', '--', ...directories.map(({ hostPath }) => hostPath)],
    waitingFor(directories[0]?.hostPath ?? '/'),
  );
  const usedBytes = Number.parseInt(sizes.trimEnd().split('\n').at(-1) ?? '', 10) * MIB;
  const scratch = `loading-${volume}`;
  await trash.eraseScratch(scratch);
  const { bytes, isPlain } = await makeRoom(pool, scratch, usedBytes);
  const root = await pool.find(scratch);
  if (root === undefined) throw new PoolError('ERR_POOL', `the volume ${scratch} has vanished`);
  try {
    await mkdir(join(root, '0'));
    for (const { hostPath, containerPath } of directories)
      await runOrThrow(
        command,
        'cp',
        ['-aT', '--', hostPath, join(root, '0', anonymousDirectory(containerPath))],
        waitingFor(root),
      );
    await runOrThrow(command, 'sync', ['-f', root], waitingFor(root));
  } catch (error) {
    await trash.eraseScratch(scratch);
    throw error;
  }
  const claim = {
    namespace,
    name: anonymousClaimName(container.name),
    labels: { [PROJECT_LABEL]: labels?.[PROJECT_LABEL] ?? '' },
    capacity: `${bytes / MIB}Mi`,
    storageClass: isPlain ? 'skein-local' : 'skein-replicated',
  };
  const note = `The pod ${pod.metadata.name} wrote it to ${directories.map(({ containerPath }) => containerPath).join(', ')}.`;
  const cause = entries.filter((one) => one.cause === 'set-aside').length < MAX_SET_ASIDE ? 'set-aside' : 'deleted';
  await trash.put(scratch, { cause, reason: REASON, note, claim }, volume);
}
