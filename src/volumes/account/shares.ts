/**
 * Divides the used room of a pool among what is in it. Pure.
 *
 * btrfs tells for each subvolume what it refers to, and what it alone refers to. For a volume with two snapshots that
 * gives exact figures. With more, data that only older snapshots share is found as the part that nothing explains.
 */
import { POOL_PARTS, type PoolPart } from '../../api/storage/pool-use.js';

export interface Subvolume {
  /** Relative to the pool. */
  readonly path: string;
  readonly uuid: string;
  /** Of the subvolume that it is a snapshot of, which may be gone. */
  readonly parentUuid: string | undefined;
  readonly referenced: number;
  readonly exclusive: number;
}

export interface Totals {
  readonly usedBytes: number;
  /** The part of that which is file data. Undefined if the file system has other users too. */
  readonly dataBytes: number | undefined;
}

interface Member extends Subvolume {
  readonly part: PoolPart;
  /** The volume whose data it has, if its name tells. */
  readonly volume: string | undefined;
}

const sumOf = (numbers: readonly number[]) => numbers.reduce((sum, one) => sum + one, 0);
const sharedOf = ({ referenced, exclusive }: Subvolume) => referenced - exclusive;

function placeOf(path: string, paths: ReadonlySet<string>): Pick<Member, 'part' | 'volume'> {
  const [folder, name = '', ...nested] = path.split('/');
  if (folder === 'snapshots' || folder === 'copies') {
    const [volume = ''] = name.split('@');
    const isCopy = folder === 'copies' || volume.startsWith('pvc-');
    return { part: isCopy && !paths.has(`volumes/${volume}`) ? 'copies' : 'snapshots', volume };
  }
  if (folder !== 'volumes') return { part: folder === 'linked' ? 'copies' : 'snapshots', volume: undefined };
  if (name.startsWith('.trash-') || name.startsWith('.going-')) return { part: 'trash', volume: undefined };
  const isLoading = ['.', 'loading-', 'staged-', 'trial-'].some((prefix) => name.startsWith(prefix));
  return { part: isLoading ? 'loading' : 'volumes', volume: nested.length === 0 ? name : undefined };
}

/** The groups that may share data: those that descend from each other, or have the name of one volume. */
function familiesOf(members: readonly Member[]): Member[][] {
  const links = new Map<string, string>();
  const rootOf = (key: string): string => {
    let root = key;
    for (let next = links.get(root); next !== undefined; next = links.get(root)) root = next;
    if (root !== key) links.set(key, root);
    return root;
  };
  for (const { uuid, parentUuid, volume } of members) {
    for (const other of [parentUuid, volume && `volume ${volume}`])
      if (other && rootOf(other) !== rootOf(uuid)) links.set(rootOf(uuid), rootOf(other));
  }
  return [...Map.groupBy(members, ({ uuid }) => rootOf(uuid)).values()];
}

/** The first has all that it refers to. Of what the others share without it, the one that shares most gets its part. */
function sharesIn(family: readonly Member[]): (readonly [PoolPart, number])[] {
  const rank = ({ part }: Member) => POOL_PARTS.indexOf(part);
  const [first, ...others] = family.toSorted((a, b) => rank(a) - rank(b) || b.referenced - a.referenced);
  if (!first) return [];
  const [closest] = others.toSorted((a, b) => sharedOf(b) - sharedOf(a));
  const bytesOf = (one: Member) => one.exclusive + (one === closest ? Math.max(0, sharedOf(one) - sharedOf(first)) : 0);
  return [[first.part, first.referenced], ...others.map((one) => [one.part, bytesOf(one)] as const)];
}

export function sharesOf(subvolumes: readonly Subvolume[], { usedBytes, dataBytes }: Totals): Record<PoolPart, number> {
  const paths = new Set(subvolumes.map(({ path }) => path));
  const families = familiesOf(subvolumes.map((one) => ({ ...one, ...placeOf(one.path, paths) })));
  const shares = { volumes: 0, snapshots: 0, copies: 0, loading: 0, trash: 0, other: 0 };
  for (const [part, bytes] of families.flatMap(sharesIn)) shares[part] += bytes;
  if (dataBytes !== undefined && families.some((family) => family.length > 3))
    shares.snapshots += Math.max(0, dataBytes - sumOf(Object.values(shares)));
  // A clone whose kinship btrfs has forgotten was counted twice.
  let excess = sumOf(Object.values(shares)) - usedBytes;
  for (const part of POOL_PARTS) {
    const exclusive = sumOf(families.flat().map((one) => (one.part === part ? one.exclusive : 0)));
    const cut = Math.max(0, Math.min(excess, shares[part] - exclusive));
    shares[part] -= cut;
    excess -= cut;
  }
  // The figures of subvolumes are as old as the last commit.
  let left = usedBytes;
  for (const part of POOL_PARTS) {
    shares[part] = part === 'other' ? left : Math.min(left, Math.max(0, shares[part]));
    left -= shares[part];
  }
  return shares;
}
