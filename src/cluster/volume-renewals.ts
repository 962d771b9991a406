/** Recognizes the writes by which a node keeps a volume. If they are late, the volume's writers are frozen. */
import { LEASES } from '../api/resource.js';
import { writeLeaseName } from '../api/storage/claims.js';
import type { Lease } from '../api/types/coordination-v1.js';
import type { WriteRequest } from '../control/apiserver/writes/write-request.js';

export function renewsVolume(request: unknown): boolean {
  const { verb, group, resource, namespace, name, object } = request as WriteRequest;
  if (verb !== 'update' || group !== LEASES.group || resource !== LEASES.resource) return false;
  const isHeld = Boolean((object as Lease | undefined)?.spec?.holderIdentity);
  return isHeld && namespace === 'kube-system' && name.startsWith(writeLeaseName(''));
}
