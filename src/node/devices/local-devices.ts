/**
 * The devices that the agent offers by itself: those of its settings and of CDI files, as far as they are plugged in
 * now.
 */
import { lstat, readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { matchesWildcard } from '../../base/wildcards.js';
import { isExtendedResource } from '../../api/devices/extended-resources.js';
import type { CdiDevice } from './cdi-registry.js';
import { type Offer } from './offers.js';
import { NO_GRANT, type DeviceSource, type DeviceState, type Grant } from './source.js';

/** Device nodes of one directory, and matches of one pattern. */
const MAX_NODES = 256;
const MAX_DIRECTORY_DEPTH = 3;
/** NVIDIA's toolkit keeps this kind up to date among the files of drivers and plugins, which are not for every pod. */
const GENERATED_KIND = 'nvidia.com/gpu';

interface FoundNode {
  readonly hostPath: string;
  /** Below the device's own path; empty for a device that is one node. */
  readonly relative: string;
  readonly gid: number;
}

/** Returns the sources by resource. A resource whose devices are all unplugged has none. */
export async function sourcesOfOffers(offers: readonly Offer[]): Promise<Map<string, DeviceSource>> {
  const byResource = new Map<string, Map<string, { offer: Offer; path: string; nodes: FoundNode[] }>>();
  const seen = new Set<string>();
  for (const offer of offers) {
    const devices = byResource.get(offer.resource) ?? new Map<string, never>();
    byResource.set(offer.resource, devices);
    for (const path of await matchesOf(offer.path)) {
      const nodes = await nodesAt(path);
      // Two links may lead to one device.
      const identity = `${offer.resource} ${nodes.map(({ hostPath }) => hostPath).join(' ')}`;
      if (nodes.length === 0 || seen.has(identity)) continue;
      seen.add(identity);
      const device = { offer, path, nodes };
      for (let share = 0; share < offer.share; share++) {
        byResource.get(offer.resource)?.set(share === 0 ? path : `${path}#${share}`, device);
      }
    }
  }
  return new Map(
    Array.from(byResource, ([resource, devices]) => {
      // The first share of every device comes before any second one.
      const ids = [...devices.keys()].sort((a, b) => shareOf(a) - shareOf(b));
      const allocate = (wanted: readonly string[]): Grant => {
        const found = [...new Set(wanted.flatMap((id) => devices.get(id) ?? []))];
        const nodes = found.flatMap(({ offer, path, nodes: own }, index) => {
          const target = offer.containerPath === undefined ? path : `${offer.containerPath}${index || ''}`;
          return own.map(({ hostPath, relative }) => ({
            hostPath,
            containerPath: join(target, relative),
            permissions: 'rw',
          }));
        });
        // These are groups such as `dialout` or `render`, so that a container need not run as root.
        const groups = found.flatMap(({ nodes: own }) => own.map(({ gid }) => gid)).filter((gid) => gid !== 0);
        return { ...NO_GRANT, nodes, groups };
      };
      return [resource, sourceOf(new Map(ids.map((id) => [id, { healthy: true }])), allocate)];
    }),
  );
}

const shareOf = (id: string) => Number(id.slice(id.lastIndexOf('#') + 1)) || 0;

const sourceOf = (devices: Map<string, DeviceState>, allocate: (ids: readonly string[]) => Grant): DeviceSource => ({
  devices,
  isPlugin: false,
  allocate: (ids) => Promise.resolve(allocate(ids)),
});

async function matchesOf(path: string): Promise<string[]> {
  if (!path.includes('*')) return [path];
  const names = await readdir(dirname(path)).catch(() => []);
  const matching = names.filter((name) => matchesWildcard(basename(path), name)).sort();
  return matching.slice(0, MAX_NODES).map((name) => join(dirname(path), name));
}

/** Links inside a directory are not followed: they lead to nodes that are there under their own names, or elsewhere. */
async function nodesAt(path: string): Promise<FoundNode[]> {
  const nodes: FoundNode[] = [];
  const visit = async (hostPath: string, relative: string, depth: number): Promise<void> => {
    const found = await lstat(hostPath).catch(() => undefined);
    if (!found || nodes.length >= MAX_NODES) return;
    if (found.isCharacterDevice() || found.isBlockDevice()) nodes.push({ hostPath, relative, gid: found.gid });
    if (!found.isDirectory() || depth === MAX_DIRECTORY_DEPTH) return;
    for (const name of (await readdir(hostPath).catch((): string[] => [])).sort()) {
      await visit(join(hostPath, name), join(relative, name), depth + 1);
    }
  };
  const real = await realpath(path).catch(() => undefined);
  if (real !== undefined) await visit(real, '', 0);
  return nodes;
}

/**
 * Returns, by kind, the CDI devices that an administrator put into `ownDirectory`. Files that DRA drivers and device
 * plugins write describe devices that belong to some pod already; their vendors begin with `k8s.` by convention.
 */
export async function sourcesOfCdi(
  all: readonly CdiDevice[],
  ownDirectory: string,
): Promise<Map<string, DeviceSource>> {
  const byKind = new Map<string, CdiDevice[]>();
  for (const device of all) {
    const { kind } = device.file;
    const isOffered = (device.directory === ownDirectory && !kind.startsWith('k8s.')) || kind === GENERATED_KIND;
    if (!isOffered || !isExtendedResource(kind)) continue;
    if (!byKind.has(kind)) byKind.set(kind, []);
    byKind.get(kind)?.push(device);
  }
  const sources = new Map<string, DeviceSource>();
  for (const [kind, devices] of byKind) {
    const states = new Map<string, DeviceState>();
    for (const device of distinct(devices)) states.set(device.name, { healthy: await isPluggedIn(device) });
    sources.set(
      kind,
      sourceOf(states, (ids) => ({ ...NO_GRANT, cdi: ids.map((id) => `${kind}=${id}`) })),
    );
  }
  return sources;
}

const pathsOf = ({ edits }: CdiDevice) => edits.deviceNodes.map(({ hostPath, path }) => hostPath || path);

/**
 * Files name one GPU by index, by UUID and as `all`. A device counts if it has a node that no smaller or earlier one
 * has.
 */
function distinct(devices: readonly CdiDevice[]): CdiDevice[] {
  const named = devices.length > 1 ? devices.filter(({ name }) => name !== 'all') : devices;
  const taken = new Set<string>();
  return named
    .toSorted((a, b) => a.edits.deviceNodes.length - b.edits.deviceNodes.length)
    .filter((device) => {
      const paths = pathsOf(device);
      const isOwn = paths.length === 0 || paths.some((path) => !taken.has(path));
      for (const path of paths) taken.add(path);
      return isOwn;
    });
}

async function isPluggedIn({ edits }: CdiDevice): Promise<boolean> {
  for (const { hostPath, path, type, major } of edits.deviceNodes) {
    // A device node that specifies its own numbers need not exist on the machine.
    if (type === 'p' || (type && major)) continue;
    const found = await stat(hostPath || path).catch(() => undefined);
    if (!found?.isCharacterDevice() && !found?.isBlockDevice()) return false;
  }
  return true;
}
