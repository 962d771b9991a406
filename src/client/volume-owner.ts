/** Reads who owns one volume. The Leases are not of one instant, so the answer must not decide who may write. */
import { isForbidden, isNotFound } from '../api/errors.js';
import { LEASES } from '../api/resource.js';
import { writeLeaseName } from '../api/storage/claims.js';
import { groupOf } from '../api/storage/volume-groups.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type { Client } from './client.js';

/** The record of the volume's group, and all volumes of that. */
export async function readOwner(
  client: Pick<Client, 'get'>,
  volume: string,
): Promise<{ readonly record: Lease | undefined; readonly volumes: readonly string[] }> {
  const read = (one: string) =>
    client.get(LEASES, 'kube-system', writeLeaseName(one)).catch((error: unknown) => {
      // A worker may not read the Lease of a volume that has left the group.
      if (!isNotFound(error) && (one === volume || !isForbidden(error))) throw error;
      return undefined;
    });
  const leases = new Map<string, Lease | undefined>();
  for (;;) {
    const unread = new Set<string>();
    const volumes = groupOf(volume, (one) => (leases.has(one) ? leases.get(one) : void unread.add(one)));
    if (unread.size === 0) return { record: leases.get(volumes[0]), volumes };
    for (const one of unread) leases.set(one, await read(one));
  }
}
