/**
 * Finds the users of a volume on this machine, as the kernel reports them: every process that has the volume among its
 * mounts, except those that only see it at the node's own mount point. Such mounts are identified here by a basic
 * regular expression for lines of mountinfo(5), which the native guard searches for.
 */
import { readFileSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { posix } from 'node:path';

interface MountLine {
  /** `major:minor` */
  readonly device: string;
  /** The directory of the device that is shown. */
  readonly root: string;
  readonly point: string;
}

/** Read without the thread pool, which a slow disk can occupy: a deadline must not wait for that. */
function ownMounts(): MountLine[] {
  const lines = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .map((line) => line.split(' '));
  return lines
    .filter((words) => words.length > 6)
    .map((words) => ({
      device: words[2] ?? '',
      root: words[3] ?? '',
      point: words[4] ?? '',
    }));
}

const escaped = (text: string) => text.replace(/[.*[\]^$\\]/g, '\\$&');

/** By path. The volumes of a node are renewed together, and share one reading until the event loop goes on. */
const devices = new Map<string, string>();

function poolDevice(mount: string): string {
  const device = devices.get(mount) ?? deviceAt(mount);
  if (devices.size === 0) process.nextTick(() => devices.clear());
  devices.set(mount, device);
  return device;
}

/** The source of the mounts through which a journal serves a volume of that btrfs. */
export const journalSource = (mount: string, volume: string): string => `${poolDevice(mount)}/${volume}`;

export const journalWriters = (mount: string, volume: string): string =>
  ` - fuse\\.skein ${escaped(journalSource(mount, volume))} `;

/** A volume of the btrfs that is mounted, or lies, at `mount`, with or without a journal. */
export async function poolWriters(mount: string, volume: string): Promise<string> {
  return ` ${poolDevice(mount)} .*/volumes/${escaped(volume)}[/ ].* - btrfs \\|${journalWriters(mount, volume)}`;
}

function deviceAt(mount: string): string {
  // The path is on btrfs already, or mounted here from a file: use the last mount with the longest matching path.
  const on = ({ point }: MountLine) => point === '/' || mount === point || mount.startsWith(`${point}/`);
  const candidates = ownMounts().filter(on);
  const longest = Math.max(...candidates.map(({ point }) => point.length));
  // The number stays when the btrfs moves to another disk, and the name of its source does not.
  return candidates.findLast(({ point }) => point.length === longest)?.device ?? '';
}

/**
 * The processes of these containers, whatever they mount: runtimes name a container's cgroup by its id. Undefined for
 * none.
 */
export const containerWriters = (ids: readonly string[]): string | undefined =>
  ids.length === 0 ? undefined : `cgroup ${ids.map(escaped).join('\\|')}`;

/**
 * Identifies what is mounted at one of these places; undefined when nothing is, or when it cannot be distinguished from
 * the machine's own disk.
 */
export async function mountWriters(isPlace: (point: string) => boolean): Promise<string | undefined> {
  const mounts = ownMounts();
  const found = mounts.find(({ point }) => isPlace(point));
  if (!found) return undefined;
  const isWhole = found.root === '/';
  const system = mounts.find(({ point }) => point === '/');
  if (isWhole && found.device === system?.device) return undefined;
  return isWhole ? ` ${found.device} /` : ` ${found.device} ${escaped(found.root)}[/ ]`;
}

/** Identifies the mounts of a directory of this machine, and of what is inside it. */
export async function directoryWriters(directory: string): Promise<string> {
  const path = (await realpath(directory)).replace(
    /[ \t\n\\]/g,
    (one) => `\\${one.charCodeAt(0).toString(8).padStart(3, '0')}`,
  );
  const around = ownMounts().filter(({ point }) => point === '/' || `${path}/`.startsWith(`${point}/`));
  const longest = Math.max(...around.map(({ point }) => point.length));
  const { device = '', root = '', point = '' } = around.findLast((one) => one.point.length === longest) ?? {};
  const shown = posix.join(root, posix.relative(point, path));
  return shown === '/' ? ` ${device} /` : ` ${device} ${escaped(shown)}[/ ]`;
}
