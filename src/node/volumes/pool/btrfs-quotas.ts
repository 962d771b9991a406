/**
 * Quotas of the btrfs that holds the volumes. They belong to the whole file system, and limits are not enforced while
 * the kernel has marked them inconsistent: see btrfs-quota(8) and btrfs-qgroup(8).
 */
import { stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { runOrThrow, type Command } from '../../../host/command.js';

const OPTIONS = { timeoutMs: 60_000 };
/** Beside the volumes' directory: quotas were off before skein. */
const ENABLED_BY_US = 'quotas-enabled-by-skein';
/** The deepest level of a btrfs tree. */
const MAX_TREE_LEVEL = '7';

/** Whether `btrfs qgroup show` has warned that limits are not enforced. */
export const needsRescan = (stderr: string): boolean => /qgroup data inconsistent/i.test(stderr);

/** Returns whether they were off. */
export async function enableQuotas(command: Command, volumes: string): Promise<boolean> {
  if ((await command.run('btrfs', ['qgroup', 'show', volumes], OPTIONS)).code === 0) return false;
  await writeFile(join(dirname(volumes), ENABLED_BY_US), '');
  await runOrThrow(command, 'btrfs', ['quota', 'enable', volumes], OPTIONS);
  return true;
}

/** For uninstall: turns quotas off again, unless they were on before. */
export async function restoreQuotas(command: Command, volumes: string): Promise<void> {
  if (!(await stat(join(dirname(volumes), ENABLED_BY_US)).catch(() => undefined))) return;
  await runOrThrow(command, 'btrfs', ['quota', 'disable', dirname(volumes)], OPTIONS);
}

/**
 * Newer kernels give up counting when a snapshot with a deep tree is deleted, which replication does every few seconds.
 * This asks them to count on, as older ones do. The setting lasts until the file system is unmounted; without it, a
 * rescan repairs the counts.
 */
export async function keepQuotasConsistent(command: Command, mount: string): Promise<void> {
  const { stdout } = await command.run('btrfs', ['filesystem', 'show', '--mounted', mount], OPTIONS);
  const uuid = /\buuid: ([0-9a-f-]{36})/.exec(stdout)?.[1];
  if (uuid === undefined) return;
  const setting = `/sys/fs/btrfs/${uuid}/qgroups/drop_subtree_threshold`;
  await writeFile(setting, MAX_TREE_LEVEL, { flag: 'r+' }).catch(() => undefined);
}
