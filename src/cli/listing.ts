/** What `skein ls` and `skein volume list` share: they combine several kinds, of which a user may read only some. */
import { Option, type Command } from 'commander';
import { isForbidden, isNotFound } from '../api/errors.js';
import type { KubeObject, Stored } from '../api/object.js';
import type { ResourceRef } from '../api/resource.js';
import { addConnectionOptions, connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';

export interface ListingFlags extends ConnectionFlags {
  readonly namespace?: string;
  readonly output?: 'json';
}

export const addListingOptions = (command: Command): Command =>
  addConnectionOptions(
    command
      .option('-n, --namespace <name>', "Only this namespace (default: all, or the context's if that is forbidden)")
      .addOption(new Option('-o, --output <format>', 'Output format').choices(['json'])),
  );

/** Lists `main`, which the user must be allowed to read, and gives the means to list further kinds. */
export async function openListing<Main extends KubeObject>(
  main: ResourceRef<Main>,
  flags: ListingFlags,
  context: CliContext,
) {
  const { client, namespace: own } = await connect(flags, context);
  const list = async <T extends KubeObject>(resource: ResourceRef<T>, namespace: string) => {
    // The peer's own state is available even without a majority.
    const options = { resourceVersion: '0', ...(resource.namespaced && namespace !== '' && { namespace }) };
    return (await client.list<T>(resource, options)).items.map((item) => ({ ...item, kind: resource.kind }));
  };
  let namespace = flags.namespace ?? '';
  const items: Stored<Main>[] = await list<Main>(main, namespace).catch((error: unknown) => {
    if (!isForbidden(error) || namespace !== '') throw error;
    namespace = own;
    return list<Main>(main, namespace);
  });
  /** Undefined if it is forbidden, and empty for a kind that is not defined. */
  const related = <T extends KubeObject>(
    resource: ResourceRef<T>,
    within = namespace,
  ): Promise<Stored<T>[] | undefined> =>
    list<T>(resource, within).catch((error: unknown) => {
      if (isNotFound(error)) return [];
      if (isForbidden(error)) return undefined;
      throw error;
    });
  return { client, namespace, items, related };
}
