/**
 * The work of the phases in which a cluster is, becomes or stops being the home. Every step may be repeated, also by
 * another peer.
 */
import { SITE_TAKEOVER_MS } from '../../../api/federation/fencing.js';
import { controllerOf, type Stored } from '../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { PermitIssuer } from '../lease/permit-issuer.js';
import { scopeOf, storedArrivals, type Context } from './context.js';
import { isDefinition, type Arrival, type Refusal } from './objects/arrivals.js';
import type { Pending } from './data.js';
import { MAX_OFFERED_CLAIMS } from './messages.js';
import { saveAddresses } from './objects/address-store.js';
import { bundleOf, deleteBundles, requireSendable, saveBundle } from './objects/bundle.js';
import { isLocal } from './objects/inventory.js';
import { objectKey } from './objects/kinds.js';
import { restore } from './objects/restore.js';
import { sweep } from './objects/sweep.js';

export const claimsAmong = (arrivals: readonly Arrival[]): PersistentVolumeClaim[] =>
  arrivals.filter(({ kind }) => kind === PERSISTENTVOLUMECLAIMS).map(({ object }) => object as PersistentVolumeClaim);

export async function promoteVolumes(context: Context): Promise<Pending> {
  const { accepted } = await storedArrivals(context);
  return context.data.promote(scopeOf(context), claimsAmong(accepted));
}

/** Creates the stored objects. Those that are refused stay stored, to be tried again and to travel on. */
export async function createStored(context: Context): Promise<Refusal[]> {
  const { environment, namespace, state } = context;
  const { client } = environment;
  if (!state.bundle) return [];
  const arrivals = await storedArrivals(context);
  const refused = [...arrivals.refused, ...(await restore(client, arrivals.accepted))];
  const rest = refused.length > 0 ? bundleOf(refused.map(({ source }) => source)) : undefined;
  const isStored = rest?.digest === state.bundle.digest && state.bundle.slot !== 'kept';
  const bundle = isStored ? state.bundle : rest && (await saveBundle(client, namespace, rest, state.bundle));
  await context.update({ bundle, complete: undefined });
  if (!bundle) await deleteBundles(client, namespace, (name) => !name.includes('.kept.'));
  return refused;
}

/** Resolves with the claims whose last snapshot is not taken yet. */
export async function offerVolumes(context: Context, final: boolean): Promise<string[]> {
  const { environment, namespace, protection, data } = context;
  const { items } = await environment.client.list(PERSISTENTVOLUMECLAIMS, { namespace });
  const empty = protection.spec.emptyClaims ?? [];
  const travels = (object: Stored<PersistentVolumeClaim>) =>
    !object.metadata.deletionTimestamp &&
    !empty.includes(object.metadata.name) &&
    controllerOf(object)?.kind !== 'Pod' &&
    !isLocal({ kind: PERSISTENTVOLUMECLAIMS, object });
  const claims = [...(await data.offer(scopeOf(context), items.filter(travels).slice(0, MAX_OFFERED_CLAIMS), final))];
  await context.update({ claims });
  return claims.filter(([, source]) => source.type === 'copied' && source.final === undefined).map(([name]) => name);
}

/** Saves all objects, and only then removes them. */
export async function saveAndRemove(context: Context): Promise<Pending> {
  const { environment, exporter, namespace, protection } = context;
  const { client } = environment;
  if (!context.state.complete) {
    const { bundle: all, addresses } = await exporter.collect(protection, context.state);
    // A move that cannot be finished stops nothing. A home that was replaced must stop in any case.
    if (context.state.phase === 'Stopping') requireSendable(all);
    const absent = (await exporter.load(context.state))?.objects ?? [];
    await saveAddresses(client, namespace, addresses, new Set(absent.map(objectKey)));
    const refused = new Set(absent.map(({ metadata }) => metadata.name));
    const names = all.objects.filter(isDefinition).map(({ metadata }) => metadata.name ?? '');
    const kinds = [...new Set([...(context.state.kinds ?? []), ...names.filter((name) => !refused.has(name))])];
    await context.update({
      bundle: await saveBundle(client, namespace, all, undefined, 'kept'),
      complete: true,
      kinds,
    });
  }
  return sweep(client, namespace, (await exporter.load(context.state))?.objects ?? []);
}

/** @param waitedMs since this controller could last have granted a permit. */
export async function permitsInUse(
  { namespace, state }: Context,
  issuer: PermitIssuer,
  waitedMs: number,
): Promise<Pending> {
  const hasDeadline = state.witnessId !== undefined;
  if (!state.fenced || (hasDeadline && waitedMs >= SITE_TAKEOVER_MS)) return undefined;
  const nodes = await issuer.nodes();
  // A permit without a deadline is given up for its node by deleting the Node.
  const [node] = (await issuer.holders(namespace)).filter((name) => hasDeadline || nodes.includes(name));
  return node === undefined ? undefined : `waiting for node ${node} to confirm that it runs none of the pods`;
}
