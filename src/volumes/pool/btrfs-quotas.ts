/**
 * Quotas of the btrfs that holds the volumes. They belong to the whole file system, and limits are not enforced while
 * the kernel has marked them inconsistent: see btrfs-quota(8) and btrfs-qgroup(8).
 */
import { stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { unlessMissing } from '../../base/expected-errors.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';

const onDiskOf = (path: string) => ({ timeoutMs: 60_000, disk: path });
/** Beside the volumes' directory: quotas were off before skein. */
const ENABLED_BY_US = 'quotas-enabled-by-skein';
/** The id of the subvolume that no listing shows. */
const TOP_LEVEL = '5';
/** A backlog is cleared in steps, because replication waits meanwhile. */
const MAX_CLEARED = 200;

/** Whether `btrfs qgroup show` has warned that limits are not enforced. */
export const needsRescan = (stderr: string): boolean => /qgroup data inconsistent/i.test(stderr);

/** Returns whether they were off. */
export async function enableQuotas(command: Command, volumes: string): Promise<boolean> {
  if ((await command.run('btrfs', ['qgroup', 'show', volumes], onDiskOf(volumes))).code === 0) return false;
  await writeFile(join(dirname(volumes), ENABLED_BY_US), '');
  await runOrThrow(command, 'btrfs', ['quota', 'enable', volumes], onDiskOf(volumes));
  return true;
}

/** Kernels before 6.11 keep the quota group of each deleted subvolume, which makes every write slower in the end. */
export async function clearStaleGroups(command: Command, path: string): Promise<void> {
  const btrfs = (...args: string[]) => command.run('btrfs', [...args, path], onDiskOf(path));
  if ((await btrfs('qgroup', 'clear-stale')).code === 0) return;
  // btrfs-progs before 6.0.1 lack that command. In this order, a subvolume that is created meanwhile keeps its group.
  const groups = await btrfs('qgroup', 'show');
  const listings = [await btrfs('subvolume', 'list'), await btrfs('subvolume', 'list', '-d')];
  if (listings.some(({ code }) => code !== 0)) return;
  const idsIn = (text: string) => [...text.matchAll(/^(?:ID |0\/)(\d+)/gm)].map(([, id]) => id);
  const present = new Set([TOP_LEVEL, ...listings.flatMap(({ stdout }) => idsIn(stdout))]);
  const stale = idsIn(groups.stdout).filter((id) => !present.has(id));
  for (const id of stale.slice(0, MAX_CLEARED)) await btrfs('qgroup', 'destroy', `0/${id}`);
}

/** For uninstall: turns quotas off again, unless they were on before. */
export async function restoreQuotas(command: Command, volumes: string): Promise<void> {
  if (!(await stat(join(dirname(volumes), ENABLED_BY_US)).catch(unlessMissing))) return;
  await runOrThrow(command, 'btrfs', ['quota', 'disable', dirname(volumes)], onDiskOf(volumes));
}
