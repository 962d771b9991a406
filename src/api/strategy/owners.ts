import type { KubeObject } from '../object.js';
import { semanticEqual } from './equality.js';

/** Drops owner references that repeat an earlier one in every field, and returns the warning about them. */
export function dropRepeatedOwners({ metadata }: KubeObject): string[] {
  const owners = metadata.ownerReferences ?? [];
  if (owners.length < 2) return [];
  const firsts = new Map(owners.toReversed().map((owner) => [owner.uid, owner]));
  const isRepeated = (owner: (typeof owners)[number]) =>
    firsts.get(owner.uid) !== owner && semanticEqual(firsts.get(owner.uid), owner);
  const uids = owners.filter(isRepeated).map(({ uid }) => uid);
  if (uids.length === 0) return [];
  metadata.ownerReferences = owners.filter((owner) => !isRepeated(owner));
  return [
    '.metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may reject such ' +
      `requests as early as 1.24; please fix your requests; duplicate UID(s) observed: ${uids.join(', ')}`,
  ];
}
