/**
 * `skein volume trash list|restore|purge`. Each node keeps its own trash, which is reached through `nodes/proxy`. A
 * user without that right gets the entries of one namespace from a peer, and cannot purge.
 */
import { Option, type Command } from 'commander';
import { pollUntil } from '../base/poll.js';
import { concurrently } from '../base/concurrently.js';
import { UNDELETED } from '../api/backups/deleted-namespace.js';
import { ApiError, isForbidden, isNotFound } from '../api/errors.js';
import { isUpstreamKubelet } from '../api/skein/node-kinds.js';
import { Quantity } from '../api/quantity.js';
import { isReady } from '../api/readiness.js';
import { NAMESPACES, NODES, PERSISTENTVOLUMECLAIMS } from '../api/resource.js';
import { ANNOTATION } from '../api/storage/claims.js';
import { dataRequest } from '../api/storage/points.js';
import { isTrashId, isTrashRecord, TRASH_PATH, trashIdOf, trashSource } from '../api/storage/trash.js';
import type { ListedTrash } from '../api/storage/trash.js';
import type { PersistentVolumeClaim } from '../api/types/core-v1.js';
import type { HttpClient } from '../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { shortDuration } from './duration.js';
import { CliError, systemText, UsageError } from './failure.js';
import { columns } from './printers/columns.js';
import { jsonText } from './printers/documents.js';
import { printable } from './printers/printable.js';
import { confirm } from './service.js';

export interface Found extends ListedTrash {
  readonly node: string;
  /** The user reaches it only as an entry of the claim's namespace. */
  readonly isOwn?: true;
}

interface ListFlags extends ConnectionFlags {
  readonly node?: string;
  readonly namespace?: string;
  readonly output?: 'json' | 'wide';
}

interface RestoreFlags extends ConnectionFlags {
  readonly namespace?: string;
  readonly claim?: string;
  readonly storageClass?: string;
}

interface PurgeFlags extends ListFlags {
  readonly deleted?: boolean;
  readonly yes?: boolean;
}

const NODES_AT_ONCE = 32;
const LIST_TIMEOUT_MS = 15_000;
const BIND_TIMEOUT_MS = 60_000;
const POLL_MS = 250;
const MIB = 2 ** 20;

export function configureTrash(trash: Command, context: CliContext): void {
  trash.description('List, restore and erase the data of volumes that were deleted or set aside');
  addConnectionOptions(trash.command('list').description('List the trash of all nodes, the newest first'))
    .option('--node <name>', 'Only this node')
    .option('-n, --namespace <name>', 'Only the data of claims in this namespace')
    .addOption(new Option('-o, --output <format>', 'Output format').choices(['wide', 'json']))
    .action(async (flags: ListFlags) => {
      const { client, namespace } = await connect(flags, context);
      const { items, silent } = await listAll(client, flags, context).catch(async (error: unknown) => {
        const own = await listOwn(client, flags.namespace ?? namespace, error);
        return { ...own, items: own.items.filter(({ node }) => (flags.node ?? node) === node).sort(newestFirst) };
      });
      context.stdout.write(flags.output === 'json' ? jsonText({ items }) : table(items, flags.output === 'wide'));
      failIfSilent(silent);
    });
  addConnectionOptions(trash.command('restore').description('Turn an entry into the volume of a new claim'))
    .argument('<entry>', 'NODE/ID, as listed')
    .option('--claim <name>', 'Name of the new claim (default: the name of the former one)')
    .option('-n, --namespace <name>', 'Namespace of the new claim (default: that of the former one)')
    .option('--storage-class <name>', 'Storage class of the new claim (default: that of the former one)')
    .action(async (name: string, flags: RestoreFlags) => {
      const { client, namespace } = await connect(flags, context);
      const entry = await find(client, name).catch(async (error: unknown): Promise<Found> => {
        const own = (await listOwn(client, flags.namespace ?? namespace, error)).items.find(
          (one) => nameOf(one) === name,
        );
        if (!own) throw new CliError(`the namespace ${flags.namespace ?? namespace} has no entry ${name} in the trash`);
        return { ...own, isOwn: true };
      });
      const claim = claimFor(entry, flags, namespace);
      if (!entry.isOwn && (await goesToSuccessor(client, entry, claim))) {
        const text = `the namespace ${claim.metadata.namespace} was deleted and created again since it had this data`;
        context.stderr.write(`Warning: ${printable(text)}, and may have other users now\n`);
        if (process.stdin.isTTY && flags.namespace === undefined) await confirm('Give them the data?', {}, context);
      }
      await restore(client, entry, claim, context);
    });
  addConnectionOptions(trash.command('purge').description('Erase entries for good'))
    .argument('[entry...]', 'NODE/ID, as listed')
    .option('--deleted', 'All data that users deleted, but none that skein set aside')
    .option('--node <name>', 'With --deleted: only on this node')
    .option('-n, --namespace <name>', 'With --deleted: only the data of claims in this namespace')
    .option('-y, --yes', 'Do not ask for confirmation')
    .action((names: string[], flags: PurgeFlags) => purge(names, flags, context));
}

const pathOf = (node: string, id?: string) =>
  `/api/v1/nodes/${encodeURIComponent(node)}/proxy${TRASH_PATH}${id === undefined ? '' : `/${id}`}`;
const nameOf = ({ node, id }: Found) => `${node}/${id}`;
const claimText = ({ claim }: Found) => (claim ? `${claim.namespace}/${claim.name}` : '<none>');
const counted = (count: number) => `${count} ${count === 1 ? 'entry' : 'entries'}`;

async function listNode(client: HttpClient, node: string): Promise<Found[]> {
  const answer = await client.connection.json<{ items?: unknown } | null>({
    path: pathOf(node),
    timeoutMs: LIST_TIMEOUT_MS,
  });
  if (!Array.isArray(answer?.items)) throw new CliError('its answer is not a list');
  return answer.items.filter(isTrashRecord).map((record) => ({ ...record, node }));
}

/** `silent` lists the nodes that could not be queried. */
export async function listAll(client: HttpClient, flags: ListFlags, context: CliContext) {
  const nodes = flags.node === undefined ? (await client.list(NODES)).items : [await client.get(NODES, '', flags.node)];
  const waiting = nodes.filter(({ metadata }) => !isUpstreamKubelet(metadata.labels));
  const found: Found[] = [];
  const silent: string[] = [];
  await concurrently(waiting, NODES_AT_ONCE, async (node) => {
    const { name } = node.metadata;
    try {
      if (!isReady(node)) throw new CliError('it is not ready');
      found.push(...(await listNode(client, name)));
    } catch (error) {
      if (isForbidden(error)) throw error;
      // A release without a trash.
      if (error instanceof ApiError && error.code === 404) return;
      silent.push(name);
      context.stderr.write(`Warning: the trash of node ${name} is not shown: ${printable(systemText(error))}\n`);
    }
  });
  const items = found
    .filter(({ claim }) => flags.namespace === undefined || claim?.namespace === flags.namespace)
    .sort(newestFirst);
  return { items, silent };
}

const newestFirst = (a: Found, b: Found) =>
  b.trashedAt.localeCompare(a.trashedAt) || nameOf(a).localeCompare(nameOf(b));

/** For a user whom the nodes have refused with `refusal`. Any other error is thrown again. */
async function listOwn(client: HttpClient, namespace: string, refusal: unknown) {
  if (!isForbidden(refusal)) throw refusal;
  return client.connection.json<{ items: Found[]; silent: string[] }>(dataRequest(namespace, 'trash'));
}

function failIfSilent(silent: readonly string[]): void {
  if (silent.length > 0) throw new CliError(`these nodes could not be asked: ${silent.toSorted().join(', ')}`);
}

function table(items: readonly Found[], isWide: boolean): string {
  if (items.length === 0) return 'No entries found in the trash.\n';
  return columns([
    ['ENTRY', 'CLAIM', 'REASON', 'SIZE', 'TRASHED', 'EXPIRES', ...(isWide ? ['NOTE'] : [])],
    ...items.map((entry) => [
      nameOf(entry),
      claimText(entry),
      entry.reason,
      entry.usedBytes === undefined ? '<unknown>' : `${Math.ceil(entry.usedBytes / MIB)}Mi`,
      entry.trashedAt || '<unknown>',
      entry.expiresInMs === undefined ? 'never' : `in ${shortDuration(entry.expiresInMs)}`,
      ...(isWide ? [entry.note ?? '<none>'] : []),
    ]),
  ]);
}

async function find(client: HttpClient, name: string): Promise<Found> {
  const [node = '', id = '', ...rest] = name.split('/');
  if (node === '' || !isTrashId(id) || rest.length > 0)
    throw new UsageError(`"${name}" is not an entry such as NODE/ID: see "skein volume trash list"`);
  const entry = (await listNode(client, node)).find((one) => one.id === id);
  if (!entry) throw new CliError(`the trash of node ${node} has no entry ${id}`);
  return entry;
}

function claimFor(entry: Found, flags: RestoreFlags, ownNamespace: string): PersistentVolumeClaim {
  const { claim, usedBytes } = entry;
  const name = flags.claim ?? claim?.name;
  if (name === undefined) throw new UsageError(`the claim of ${nameOf(entry)} is not known: name one with --claim`);
  const roomy = usedBytes === undefined ? undefined : (Math.ceil((1.25 * usedBytes) / MIB) + 16) * MIB;
  const storage = claim?.capacity ?? (roomy && Quantity.of(roomy, 'BinarySI').toString());
  if (!storage) throw new CliError(`the size of ${nameOf(entry)} is still being measured: try again`);
  const storageClassName = flags.storageClass ?? claim?.storageClass ?? 'skein-local';
  const accessModes = [...(claim?.accessModes ?? ['ReadWriteOnce'])] as ['ReadWriteOnce'];
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: {
      namespace: flags.namespace ?? claim?.namespace ?? ownNamespace,
      name,
      ...(claim?.labels && { labels: claim.labels }),
      annotations: { [ANNOTATION.selectedNode]: entry.node },
    },
    spec: { accessModes, storageClassName, resources: { requests: { storage } }, dataSourceRef: trashSource(entry.id) },
  };
}

/** An entry without the uid of its namespace is judged by its time. */
async function goesToSuccessor(client: HttpClient, { claim, trashedAt }: Found, wanted: PersistentVolumeClaim) {
  if (!claim || claim.namespace !== wanted.metadata.namespace) return false;
  const namespace = await client.get(NAMESPACES, '', claim.namespace).catch((error: unknown) => {
    if (!isForbidden(error)) throw error;
    return undefined;
  });
  if (!namespace) return false;
  const { uid, annotations, creationTimestamp = '' } = namespace.metadata;
  if (claim.namespaceUid === undefined) return Date.parse(creationTimestamp) > Date.parse(trashedAt);
  return ![uid, annotations?.[UNDELETED]].includes(claim.namespaceUid);
}

/** The claim is created first and waits for its data, so an interrupted run can be repeated. */
export async function restore(client: HttpClient, entry: Found, wanted: PersistentVolumeClaim, context: CliContext) {
  const { namespace = '', name = '' } = wanted.metadata;
  const read = () => client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
  const present = await read().catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
    return undefined;
  });
  if (present && trashIdOf(present) !== entry.id)
    throw new CliError(`the claim ${namespace}/${name} exists: delete it first, or choose another name with --claim`);
  const { uid } = (present ?? (await client.create(PERSISTENTVOLUMECLAIMS, wanted))).metadata;
  try {
    const { node, id, isOwn } = entry;
    await client.connection.request(
      isOwn
        ? dataRequest(namespace, 'restore', { node, id, claim: name })
        : { method: 'POST', path: pathOf(node, id), query: { namespace, claim: name } },
    );
  } catch (error) {
    // After any other error the claim may have the data already.
    const isRefused = error instanceof ApiError && error.code >= 400 && error.code < 500;
    if (isRefused && !present) await client.delete(PERSISTENTVOLUMECLAIMS, namespace, name, { preconditions: { uid } });
    throw error;
  }
  const isBound = async () => (await read()).status?.phase === 'Bound';
  if (!(await pollUntil(context.clock, POLL_MS, BIND_TIMEOUT_MS, isBound)))
    throw new CliError(`the claim ${namespace}/${name} has its data, but is not bound yet: see its Events`);
  context.stdout.write(`${nameOf(entry)} restored as the claim ${namespace}/${name}\n`);
}

async function purge(names: readonly string[], flags: PurgeFlags, context: CliContext): Promise<void> {
  if (names.length > 0 === (flags.deleted === true)) throw new UsageError('name entries, or use --deleted');
  if (!flags.deleted && (flags.node ?? flags.namespace) !== undefined)
    throw new UsageError('--node and --namespace need --deleted');
  const { client } = await connect(flags, context);
  const { items, silent } = flags.deleted ? await listAll(client, flags, context) : { items: [], silent: [] };
  const entries = items.filter(({ cause }) => cause === 'deleted');
  for (const name of new Set(names)) entries.push(await find(client, name));
  if (entries.length === 0) context.stdout.write(table([], false));
  else {
    if (!flags.yes) context.stderr.write(table(entries, false));
    await confirm(`This erases ${counted(entries.length)} for good.`, flags, context);
  }
  for (const entry of entries) {
    await client.connection.request({ method: 'DELETE', path: pathOf(entry.node, entry.id), timeoutMs: 0 });
    context.stdout.write(`${nameOf(entry)} erased\n`);
  }
  failIfSilent(silent);
}
