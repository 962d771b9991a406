/** The objects that the home of a namespace sends, computed again only when one of them has changed. */
import { ApiError, isNotFound } from '../../../api/errors.js';
import type { Overrides, Protection } from '../../../api/federation/protection.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { NAMESPACES, type ResourceRef } from '../../../api/resource.js';
import type { Client } from '../../../client/client.js';
import { shortHash } from '../lease/register-store.js';
import { bundleOf, loadBundle, type Bundle } from './objects/bundle.js';
import { isDerived, select, takeInventory, type Selection } from './objects/inventory.js';
import type { State } from './state.js';

export interface Export extends Omit<Selection, 'objects'> {
  /** The bundle may have any size. */
  readonly bundle: Bundle;
}

export const overridesHere = ({ spec }: Protection): Overrides | undefined =>
  spec.copyOf ? (spec.overrides ?? {}) : undefined;

/** A cluster-scoped object, or undefined. */
export async function find<T extends KubeObject>(
  client: Client,
  kind: ResourceRef<T>,
  name: string,
): Promise<Stored<T> | undefined> {
  try {
    return await client.get<T>(kind, '', name);
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

export class Exporter {
  private last: (Export & { readonly fingerprint: string }) | undefined;
  private stored: Bundle | undefined;

  constructor(
    private readonly client: Client,
    private readonly namespace: string,
  ) {}

  /** The bundle that the state refers to. */
  async load({ bundle }: State): Promise<Bundle | undefined> {
    if (this.stored?.digest !== bundle?.digest)
      this.stored = bundle && (await loadBundle(this.client, this.namespace, bundle));
    return this.stored;
  }

  async collect(protection: Protection, state: State): Promise<Export> {
    const { client, namespace } = this;
    const stored = await this.load(state);
    if (stored && state.complete) return { bundle: stored, leftBehind: [], addresses: new Map() };
    const inventory = await takeInventory(client, namespace);
    // Checked last: the deletion of a namespace must not reach the standby as an empty list.
    const present = await find(client, NAMESPACES, namespace);
    const isDeleted = !present || present.metadata.deletionTimestamp !== undefined;
    if (isDeleted && state.phase !== 'Demoting')
      throw new ApiError(410, 'Gone', 'the namespace was deleted in its home');
    const overrides = overridesHere(protection);
    const sources = [
      ...inventory.items.filter((item) => !isDerived(item, inventory)).map(({ object }) => object),
      ...inventory.definitions.values(),
      ...(inventory.clusterRoles.values() as Iterable<KubeObject>),
    ];
    const versions = sources.map(({ metadata }) => `${metadata.uid}/${metadata.resourceVersion}`);
    const fingerprint = shortHash(JSON.stringify([overrides, stored?.digest, versions]));
    if (this.last?.fingerprint === fingerprint) return this.last;
    const { objects, ...rest } = select(inventory, overrides, stored?.objects ?? []);
    const bundle = bundleOf(objects);
    const isSame = this.last?.bundle.digest === bundle.digest;
    this.last = { ...rest, fingerprint, bundle: isSame && this.last ? this.last.bundle : bundle };
    return this.last;
  }
}
