/**
 * Gets an image's files for an empty volume. The CRI has no call that reads an image, so they are copied from the root
 * of a container that only runs `pause`. It is not in the inventory, and goes with its sandbox at the latest.
 */
import { randomUUID } from 'node:crypto';
import { lstat, open, rm, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { nativeProgram } from '../../../platform/host/native.js';
import { findInRootfs } from '../containerd/rootfs.js';
import type { ContainerConfig, Mount } from '../runtime.js';
import { fillVolume, mountPointsIn, needsFilling } from '../volume-filler.js';
import { CRI } from './api.js';
import { unlessGone, type CriClient } from './client.js';
import { infoReader } from './profile.js';
import { imageReaderLabels, imageReaderRequest, type Machine, type SandboxFacts } from './requests.js';

const CREATING = { code: 'ERR_CREATE_CONTAINER' } as const;
/** The runtime mounts the kernel's files and the pod's shared memory here. The agent must not read them for a pod. */
const SYSTEM_DIRECTORIES = ['proc', 'sys', 'dev'];

/** Resolves with false if the container's files cannot be seen from the host, as with gVisor or Kata. */
export async function fillVolumes(
  client: CriClient,
  config: ContainerConfig,
  sandbox: SandboxFacts,
  machine: Machine,
): Promise<boolean> {
  const wanted = config.mounts.filter(({ fromImage }) => fromImage);
  if (wanted.length === 0) return true;
  const hostPath = join(machine.logs, sandbox.folder, `pause-${config.name}`);
  const remove = async () => {
    const { items } = await client.call(CRI.listContainers, { filter: { labels: imageReaderLabels(config) } });
    for (const { id } of items) await client.call(CRI.removeContainer, { id }).catch(unlessGone);
    await rm(hostPath, { force: true });
  };
  // A killed agent may have left one behind.
  await remove();

  const empty: Mount[] = [];
  for (const mount of wanted)
    if (await needsFilling(mount.hostPath, mountPointsIn(mount.containerPath, config.mounts))) empty.push(mount);
  if (empty.length === 0) return true;
  const program = nativeProgram('pause', process.arch);
  if (!program) return false;

  const pause = { hostPath, containerPath: `/.skein-${randomUUID()}` };
  try {
    await writeFile(hostPath, program, { mode: 0o555 });
    const request = imageReaderRequest(config, sandbox, pause, machine);
    const { id } = await client.call(CRI.createContainer, request, CREATING);
    await client.call(CRI.startContainer, { id }, CREATING);
    const { info } = await client.call(CRI.containerStatus, { id, verbose: true });
    const pid = Number(infoReader(info['info'])('pid'));
    // The descriptor keeps its meaning if the process ends and another gets its id.
    const directory = await open(`/proc/${pid}/root`);
    try {
      const root = `/proc/self/fd/${directory.fd}`;
      if (!(await isContainerRoot(root, pause.containerPath))) return false;
      for (const mount of empty) await fillFrom(root, mount, config.mounts);
      return true;
    } finally {
      await directory.close();
    }
  } finally {
    await remove();
  }
}

async function isContainerRoot(root: string, marker: string): Promise<boolean> {
  if (!(await findInRootfs([root], marker))) return false;
  // With a link, an image could have the runtime mount one of these anywhere.
  const found = await Promise.all(SYSTEM_DIRECTORIES.map((name) => lstat(join(root, name))));
  return found.every((facts) => facts.isDirectory());
}

async function fillFrom(root: string, { hostPath, containerPath }: Mount, mounts: readonly Mount[]): Promise<void> {
  const found = await findInRootfs([root], containerPath);
  if (!found?.stats.isDirectory()) return;
  const [top] = relative(root, found.path).split('/');
  if (top && !SYSTEM_DIRECTORIES.includes(top))
    await fillVolume(found.path, hostPath, mountPointsIn(containerPath, mounts));
}
