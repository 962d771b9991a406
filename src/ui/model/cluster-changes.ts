/** Describes the changes between two observations of the cluster, in sentences. */
import type { ClusterState, Part } from './cluster-state.js';

const partText = ({ members }: Part): string => members.join(', ');
const ROLES: Readonly<Record<string, string>> = { scheduler: 'places pods', controllers: 'runs the controllers' };

export const roleText = (role: string): string => ROLES[role] ?? `has the role ${role}`;

export function changesBetween(before: ClusterState, after: ClusterState): string[] {
  const texts: string[] = [];
  const [then, now] = [before.parts[0], after.parts[0]];
  const split = after.parts.length > 1;
  if (split && before.parts.length !== after.parts.length)
    texts.push(`The cluster is in ${after.parts.length} parts: ${after.parts.map(partText).join(' | ')}`);
  if (!split && before.parts.length > 1) texts.push('The partitions have reconnected and merged');
  const gone = new Set(before.missing.map(({ name }) => name));
  const missing = new Set(after.missing.map(({ name }) => name));
  for (const name of missing) if (!gone.has(name)) texts.push(`${name} is unreachable`);
  const known = new Set(before.peers.map(({ name }) => name));
  for (const { name } of after.peers) {
    if (!known.has(name)) texts.push(`${name} has joined`);
    else if (gone.has(name) && !missing.has(name)) texts.push(`${name} is back`);
  }
  // Each partition has all roles, so the message about the split is enough.
  if (!then || !now || split !== before.parts.length > 1) return texts;
  if (then.leader !== now.leader) texts.push(`${now.leader ?? 'Nobody'} orders the writes`);
  for (const [name, roles] of Object.entries(now.roles)) {
    for (const role of roles) if (!then.roles[name]?.includes(role)) texts.push(`${name} ${roleText(role)}`);
  }
  return texts;
}
