/** The replicated volumes that the loss of one machine would set back or destroy, for `skein status`. */
import { isReady } from '../api/readiness.js';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../api/resource.js';
import { annotationOf, COPIES } from '../api/storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../api/storage/current-copies.js';
import type { Client } from '../client/client.js';
import { columns } from './printers/columns.js';

export interface UncopiedVolume {
  readonly volume: string;
  /** `namespace/name` */
  readonly claim?: string;
  /** The node with the newest data. */
  readonly node: string;
  /** Nodes whose copy is behind, or that are not ready. */
  readonly outdated: readonly string[];
}

/** Reads the queried peer's own state, which is available even without a majority. */
export async function uncopiedVolumes(client: Pick<Client, 'list'>): Promise<UncopiedVolume[]> {
  const known = { resourceVersion: '0' };
  const { items } = await client.list(PERSISTENTVOLUMES, known);
  const volumes = items.filter((volume) => annotationOf(volume, COPIES) !== undefined);
  if (volumes.length === 0) return [];
  const leases = await client.list(LEASES, { ...known, namespace: 'kube-system' });
  const leaseNamed = new Map(leases.items.map((lease) => [lease.metadata.name, lease]));
  const nodes = await client.list(NODES, known);
  const ready = new Set(nodes.items.filter(isReady).map(({ metadata }) => metadata.name));
  return volumes.flatMap((volume) => {
    const { name } = volume.metadata;
    const state = copyStateOf(volume, ownerLeaseOf(name, leaseNamed), (node) => ready.has(node));
    if (!state || state.current.length > 0) return [];
    const claim = volume.spec?.claimRef;
    const named = claim ? { claim: `${claim.namespace}/${claim.name}` } : {};
    return [{ volume: name, ...named, node: state.writer, outdated: state.outdated }];
  });
}

export const uncopiedTable = (volumes: readonly UncopiedVolume[]): string =>
  columns([
    ['VOLUME WITHOUT A CURRENT COPY', 'CLAIM', 'NODE', 'OUTDATED COPIES'],
    ...volumes.map(({ volume, claim = '<none>', node, outdated }) => [
      volume,
      claim,
      node,
      outdated.join() || '<none>',
    ]),
  ]);
