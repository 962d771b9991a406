/** Pure: the lines of the `devices` setting, such as `zigbee=/dev/ttyUSB* as=/dev/zigbee`. */
import { posix } from 'node:path';
import { isExtendedResource } from '../../api/devices/extended-resources.js';

export interface Offer {
  /** The extended resource by which pods ask for it. */
  readonly resource: string;
  /** A device node or a directory of them. With `*` in its last part, each match is a device. */
  readonly path: string;
  /** Where containers see it; absent: at the same path. */
  readonly containerPath: string | undefined;
  /** How many containers may have each device at once. */
  readonly share: number;
}

const DEFAULT_DOMAIN = 'skein.dev';
const MAX_SHARE = 1_000;

const isCleanPath = (path: string) =>
  path.startsWith('/') && posix.normalize(path) === path && !path.endsWith('/') && !path.includes('\0');

/** The offer, or what is wrong with the line. */
export function parseOffer(line: string): Offer | string {
  const [first, ...options] = line.trim().split(/\s+/).map(pairOf);
  if (!first?.key || !first.value) return 'must be NAME=PATH, such as zigbee=/dev/ttyUSB0';
  const resource = first.key.includes('/') ? first.key : `${DEFAULT_DOMAIN}/${first.key}`;
  if (!isExtendedResource(resource)) return `${resource} is not a name for an extended resource`;
  const path = first.value.endsWith('/') ? first.value.slice(0, -1) : first.value;
  if (!isCleanPath(path) || !path.startsWith('/dev/')) return 'the path must be below /dev';
  if (posix.dirname(path).includes('*')) return 'only the last part of the path may contain *';
  let containerPath: string | undefined;
  let share = 1;
  for (const { key, value } of options) {
    if (key === 'as') containerPath = value;
    else if (key === 'share') share = /^\d+$/.test(value) ? Number(value) : 0;
    else return `unknown option "${key}": there are as=PATH and share=NUMBER`;
  }
  if (containerPath !== undefined && !isCleanPath(containerPath)) return 'as= must be an absolute path';
  if (share < 1 || share > MAX_SHARE) return `share= must be a number from 1 to ${MAX_SHARE}`;
  return { resource, path, containerPath, share };
}

function pairOf(word: string): { key: string; value: string } {
  const at = word.indexOf('=');
  return at < 0 ? { key: word, value: '' } : { key: word.slice(0, at), value: word.slice(at + 1) };
}
