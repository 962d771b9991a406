/** Objects that name a host of another namespace: after a network partition, a move of the name, or an upgrade. */
import { HostClaims, hostOwnersOf } from '../gateway/host-claims.js';
import { admits, HOST_RECORD, ownerOf, recordedOwners } from '../gateway/host-record.js';
import type { Stored } from '../object.js';
import { CONFIGMAPS } from '../resource.js';
import { problem, subjectOf, type Problem, type World } from './problem.js';

export function hostProblems({ list }: World): Problem[] {
  const map = list(CONFIGMAPS, HOST_RECORD.namespace).find(({ metadata }) => metadata.name === HOST_RECORD.name);
  if (!map) return [];
  const claims = new HostClaims(list).all();
  const owners = hostOwnersOf(recordedOwners(map), claims);
  const found = claims.flatMap((claim) => {
    const { site, kind, namespace } = claim;
    const owner = ownerOf(owners, site);
    const common = {
      rule: 'HostConflict',
      about: subjectOf(kind, claim.object as Stored),
      severity: 'warning',
    } as const;
    if (!admits(owner, claim))
      return problem({
        ...common,
        summary: 'names a host that is not served for it',
        cause: `The host ${site} belongs to another namespace, which does not share it.`,
        remedy: `Use another name, or have an administrator run \`skein host move ${site} ${namespace}\`.`,
      });
    if (!owner?.isInherited || owner.namespace !== namespace) return [];
    return problem({
      ...common,
      summary: 'shares a host without having agreed to it',
      cause: `Other namespaces served ${site} before names had owners, and still do: ${owner.sharedWith.join(', ')}.`,
      remedy:
        'Name those that may in `x-skein.shared_with`, or in the annotation `ingress.skein.dev/shared-with`. An empty list ends it.',
    });
  });
  return [...new Map(found.map((one) => [JSON.stringify(one.about), one])).values()];
}
