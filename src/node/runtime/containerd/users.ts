/** Who a container's program runs as: names are looked up in the image's own files, without mounting it. */
import { readFile } from 'node:fs/promises';
import { RuntimeError } from '../runtime.js';
import type { FileSystemMount } from './api.js';
import { findInRootfs, layersOf } from './rootfs.js';

export interface ContainerUser {
  readonly uid: number;
  readonly gid: number;
  readonly additionalGids: readonly number[];
}

const MAX_FILE_BYTES = 4 << 20;
const MAX_ID = 2 ** 31 - 1;
/** The kernel's NGROUPS_MAX. */
const MAX_GROUPS = 65_536;

/** The rows of `/etc/NAME` whose third field is an id; none if it is not a regular file. */
async function readTable(layers: readonly string[], name: string): Promise<string[][]> {
  const found = await findInRootfs(layers, `/etc/${name}`);
  if (!found?.stats.isFile()) return [];
  if (found.stats.size > MAX_FILE_BYTES) throw cannot(`the image's /etc/${name} is larger than 4 MiB`);
  const lines = (await readFile(found.path, 'utf8')).split('\n');
  return lines.filter((line) => /^[^:]*:[^:]*:\d/.test(line)).map((line) => line.trimEnd().split(':', 4));
}

const isNumber = (text: string): boolean => /^\d+$/.test(text);

/** Anything else would reach runc as `null` or wrap around, and mean root. */
function idOf(text: string): number {
  if (isNumber(text) && Number(text) <= MAX_ID) return Number(text);
  throw cannot(`user and group ids must be in the range 0-${MAX_ID}, not ${JSON.stringify(text.slice(0, 40))}`);
}

const rowOf = (rows: readonly string[][], wanted: string): string[] | undefined => {
  const id = isNumber(wanted) ? Number(wanted) : undefined;
  return rows.find((row) => (id === undefined ? row[0] === wanted : Number(row[2]) === id));
};

/** `wanted` is `user` or `user:group`, each a name or a number. Supplementary groups follow Kubernetes' policy `Merge`. */
export async function findUser(
  mounts: readonly FileSystemMount[],
  wanted: string,
  groups: readonly number[],
): Promise<ContainerUser> {
  const [given = '', group = ''] = wanted.split(':');
  const user = given || '0';
  const layers = layersOf(mounts);
  const row = rowOf(await readTable(layers, 'passwd'), user);
  if (!row && !isNumber(user)) throw cannot(`unable to find user ${user}: no matching entries in passwd file`);
  const known = await readTable(layers, 'group');
  const groupRow = group === '' ? undefined : rowOf(known, group);
  if (group !== '' && !groupRow && !isNumber(group)) {
    throw cannot(`unable to find group ${group}: no matching entries in group file`);
  }
  const gid = idOf(group === '' ? (row?.[3] ?? '0') : (groupRow?.[2] ?? group));
  const memberOf = row?.[0] ? known.filter(([, , , members = '']) => members.split(',').includes(row[0] ?? '')) : [];
  // The primary group is a supplementary one too, or a setgid program could shed it (CVE-2023-25173).
  const additionalGids = [...new Set([gid, ...memberOf.map(([, , id = '']) => idOf(id)), ...groups])];
  if (additionalGids.length > MAX_GROUPS) throw cannot(`user ${user} is in more than ${MAX_GROUPS} groups`);
  return { uid: idOf(row?.[2] ?? user), gid, additionalGids };
}

const cannot = (text: string): RuntimeError => new RuntimeError('ERR_CREATE_CONTAINER', text);
