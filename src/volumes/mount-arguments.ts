/**
 * Command lines of mount(8). Options and sources are parsed before they get here, whatever the API has validated:
 * stored objects may be invalid. Pure.
 */
import { isIP } from 'node:net';
import { isTmpfsOption } from '../api/skein/docker-annotations.js';
import { VolumeError } from './volume-error.js';

/** One option that stays one option in a comma-separated list, and does not change what kind of mount is made. */
export type MountOption = string & { readonly parsed: 'mount option' };
/** What is mounted. It is never read as a flag, by mount(8) or by the helper that it starts. */
export type MountSource = string & { readonly parsed: 'mount source' };

/** `name`, `name=value` or `name="value,with,commas"`, up to the next comma. */
const OPTION = /(\w[\w.-]*)(?:=(?:"[^"\s\p{Cc}]*"|[^",\s\p{Cc}]*))?(?:,|$)/uy;
/** With these, mount(8) does something other than mounting the source, or starts another program. */
const OPERATIONS = /^(?:r?bind|move|remount|loop|offset|sizelimit|u?helper|x-mount\..*|verity\..*)$/i;
const HOST_NAME = /^\w[\w.-]{0,252}$/;

const shown = (text: string) => JSON.stringify(text.slice(0, 100));

/** An entry may hold several options, as `nfsvers=4.1,hard` does in many manifests. Throws {@link VolumeError}. */
export function parseMountOptions(entries: readonly string[]): MountOption[] {
  const options: MountOption[] = [];
  for (const entry of entries) {
    const text = entry.trim();
    for (let at = 0; at < text.length; at = OPTION.lastIndex) {
      OPTION.lastIndex = at;
      const [option, name = ''] = OPTION.exec(text) ?? [];
      if (option === undefined) throw new VolumeError(`invalid mount option ${shown(entry)}`);
      if (OPERATIONS.test(name)) throw new VolumeError(`mount option ${shown(name)} is not allowed`);
      options.push(option.replace(/,$/, '') as MountOption);
    }
  }
  return options;
}

/** Throws {@link VolumeError}. */
export function nfsSource(server: string, path: string): MountSource {
  const address = /^\[(.*)\]$/.exec(server)?.[1] ?? server;
  const isIpv6 = isIP(address) === 6;
  if (!isIpv6 && !HOST_NAME.test(server)) throw new VolumeError(`invalid NFS server ${shown(server)}`);
  if (!path.startsWith('/') || /\p{Cc}/u.test(path)) throw new VolumeError(`invalid NFS path ${shown(path)}`);
  return `${isIpv6 ? `[${address}]` : server}:${path}` as MountSource;
}

/** Throws {@link VolumeError}. */
export function deviceSource(path: string): MountSource {
  if (path === '' || path.startsWith('-') || /\p{Cc}/u.test(path))
    throw new VolumeError(`invalid device ${shown(path)}`);
  return path as MountSource;
}

export const TMPFS_SOURCE = 'tmpfs' as MountSource;

/** The size of a tmpfs. None for zero or less, which Kubernetes takes as no limit and the kernel as all memory. */
export function tmpfsSize(bytes: number): MountOption[] {
  return bytes > 0 ? [`size=${Math.min(Math.ceil(bytes), Number.MAX_SAFE_INTEGER)}` as MountOption] : [];
}

/** The options of one volume among `entries`, which are `VOLUME:OPTION`. */
export function tmpfsOptions(entries: readonly string[], volume: string): MountOption[] {
  const own = entries.filter((one) => one.startsWith(`${volume}:`)).map((one) => one.slice(volume.length + 1));
  const wrong = own.find((one) => !isTmpfsOption(one));
  if (wrong !== undefined) throw new VolumeError(`invalid tmpfs option ${shown(wrong)}`);
  return [...new Set(own)] as MountOption[];
}

export function mountArguments(
  type: 'btrfs' | 'nfs' | 'tmpfs',
  options: readonly MountOption[],
  source: MountSource,
  target: string,
): string[] {
  return ['-t', type, ...(options.length > 0 ? ['-o', options.join(',')] : []), '--', source, target];
}
