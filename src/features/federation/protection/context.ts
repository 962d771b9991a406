/** What the work of a phase may use. */
import type { Protection } from '../../../api/federation/protection.js';
import type { Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import type { DataScope, ProtectedData } from './data.js';
import { overridesHere, type Exporter } from './exporter.js';
import { loadAddresses } from './objects/address-store.js';
import { admit, type Arrivals } from './objects/arrivals.js';
import { takeInventory, type Inventory } from './objects/inventory.js';
import type { State } from './state.js';

export interface Context {
  readonly environment: FederationEnvironment;
  readonly data: ProtectedData;
  readonly exporter: Exporter;
  readonly namespace: string;
  readonly protection: Protection;
  readonly state: State;
  /** The uid of the Lease that holds the state. */
  readonly leaseUid: string;
  /** The link to the other cluster; undefined if it was removed. */
  readonly link: Link | undefined;
  /** Stores the changes, unless there are none. Rejects without a majority. */
  update(changes: Partial<State>): Promise<void>;
  /**
   * Rejects unless a majority confirms `state`. A minority has a controller too, and what it writes survives the merge.
   */
  confirm(): Promise<void>;
}

export function scopeOf({ namespace, link, state }: Context): DataScope {
  if (!link) throw new Error('the link to the other cluster was removed');
  return { namespace, link, epoch: state.epoch };
}

/** What would be created here from the stored bundle. */
export async function storedArrivals(context: Context): Promise<Arrivals & { readonly inventory: Inventory }> {
  const { environment, exporter, namespace, protection, state } = context;
  const bundle = await exporter.load(state);
  const inventory = await takeInventory(environment.client, namespace);
  const destination = {
    addresses: await loadAddresses(environment.client, namespace),
    overrides: overridesHere(protection),
    acceptedKinds: [...(protection.spec.acceptedKinds ?? []), ...(state.kinds ?? [])],
  };
  return { ...admit(bundle?.objects ?? [], inventory, destination), inventory };
}
