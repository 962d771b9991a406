/**
 * Moves volumes whose machine is permanently gone to another one, which must be specified; their data then comes from a
 * backup. A volume's location is immutable, so its PersistentVolume is recreated under the same name, and the claim
 * finds it again.
 */
import type { Stored } from '../api/object.js';
import { isNotFound } from '../api/errors.js';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../api/resource.js';
import { COPIES, nodesOfVolume, writeLeaseName } from '../api/storage/claims.js';
import type { PersistentVolume } from '../api/types/core-v1.js';
import type { Client } from '../client/client.js';
import { CliError, UsageError } from './failure.js';
import { isReady } from '../api/readiness.js';

/** Parses `OLD=NEW`, given once for each machine. */
export function movesOf(texts: readonly string[]): ReadonlyMap<string, string> {
  return new Map(
    texts.map((text) => {
      const [from = '', to = '', ...rest] = text.split('=');
      if (from === '' || to === '' || rest.length > 0) throw new UsageError(`--move takes OLD=NEW, not ${text}`);
      return [from, to];
    }),
  );
}

/** The volume as it is, or at its new home. */
export async function moved(
  client: Client,
  volume: Stored<PersistentVolume>,
  moves: ReadonlyMap<string, string>,
): Promise<Stored<PersistentVolume>> {
  const homes = nodesOfVolume(volume);
  const nodes = await Promise.all(homes.map((home) => find(() => client.get(NODES, '', home))));
  if (nodes.some(isReady)) return volume;
  const home = homes.map((one) => moves.get(one)).find((one) => one !== undefined);
  if (home === undefined) throw notThere(homes[0] ?? '');
  if (!isReady(await client.get(NODES, '', home))) throw new CliError(`node ${home} is not ready`);
  const { name, uid, labels, finalizers = [] } = volume.metadata;
  const annotations = { ...volume.metadata.annotations };
  const hasCopies = annotations[COPIES] !== undefined;
  if (hasCopies) annotations[COPIES] = home;
  const { nodeAffinity: _, ...spec } = volume.spec ?? {};
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [home] }];
  const affinity = { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } };
  const fresh: PersistentVolume = {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name, annotations, finalizers, ...(labels ? { labels } : {}) },
    spec: { ...spec, ...(hasCopies ? {} : affinity) },
  };
  await find(() => client.delete(LEASES, 'kube-system', writeLeaseName(name)));
  await find(() => client.delete(PERSISTENTVOLUMES, '', name, { preconditions: { uid } }));
  // Nobody is left who could say that the data is gone.
  await find(() => client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata: { uid, finalizers: null } }));
  return client.create(PERSISTENTVOLUMES, fresh);
}

/** The machine itself while it is there, else the one that takes its place. */
export async function standIn(client: Client, node: string, moves: ReadonlyMap<string, string>): Promise<string> {
  const home = isReady(await find(() => client.get(NODES, '', node))) ? node : moves.get(node);
  if (home === undefined) throw notThere(node);
  return home;
}

const notThere = (gone: string) =>
  new CliError(`its machine ${gone} is not there: say which one takes its place with --move ${gone}=NODE`);

async function find<T>(ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask();
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
