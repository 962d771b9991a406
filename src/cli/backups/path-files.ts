/** The paths of machines in a backup file, and the written data that such a file cannot hold. */
import { Readable } from 'node:stream';
import type { ArchiveSink, SavedArchive } from '../../api/backups/archive-files.js';
import { NoteReader, noteWarning } from '../../api/backups/archive-note.js';
import { volumeFile } from '../../api/backups/catalog.js';
import { objectsOf, type StoredObject } from '../../api/backups/contents.js';
import { hostPathsOf, mountsPath, savedPathAround, type HostPath } from '../../api/backups/host-paths.js';
import { BACKUPSCHEDULES, type UnsavedData } from '../../api/backups/resources.js';
import { acceptedBy, claimText, pathText, unchosen } from '../../api/backups/summary.js';
import { acceptedIn, omissionsOf } from '../../api/backups/unsaved-data.js';
import { ApiError, isNotFound } from '../../api/errors.js';
import { NODE_METHODS } from '../../api/node-calls/methods.js';
import type { KubeObject, Stored } from '../../api/object.js';
import {
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  REPLICASETS,
  STATEFULSETS,
  type ResourceRef,
} from '../../api/resource.js';
import { NESTED_SUBVOLUMES } from '../../api/storage/claims.js';
import type { PersistentVolumeClaim, Pod } from '../../api/types/core-v1.js';
import { PARAMETERS_LENGTH } from '../../client/node-calls/wire.js';
import type { connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { hasEnded } from '../../api/skein/drains.js';
import { standIn } from '../moved-volumes.js';
import { printable } from '../printers/printable.js';

type HttpClient = Awaited<ReturnType<typeof connect>>['client'];

const WORKLOADS = [PODS, DEPLOYMENTS, STATEFULSETS, DAEMONSETS, REPLICASETS, JOBS, CRONJOBS];
const KINDS = [...WORKLOADS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES] as readonly ResourceRef<KubeObject>[];

const routeOf = (node: string, action: string) => `/api/v1/nodes/${node}/proxy/skein/v1/path-archives/${action}`;

/** What a schedule has accepted to go without holds here too. */
const acceptedOf = (client: HttpClient) =>
  client.list(BACKUPSCHEDULES).then(
    ({ items }) => items.flatMap(acceptedBy),
    (error: unknown) => {
      if (!isNotFound(error)) throw error;
      return [];
    },
  );

/** Resolves with the written data that the backup lacks, although nobody has chosen that. */
export async function savePaths(client: HttpClient, sink: ArchiveSink, context: CliContext): Promise<UnsavedData[]> {
  const objects: StoredObject[] = [];
  for (const kind of KINDS) for (const object of (await client.list(kind)).items) objects.push({ ...kind, object });
  const accepted = await acceptedOf(client);
  const byNamespace = Map.groupBy(objectsOf<Stored<Pod>>(objects, PODS), ({ metadata }) => metadata.namespace);
  const paths = [...byNamespace].flatMap(([namespace, pods]) => hostPathsOf(pods, acceptedIn(accepted, namespace)));
  const { unsaved, unreached } = omissionsOf(objects, paths, accepted);
  const lacking = [...unsaved, ...unreached.map(({ namespace, path }) => ({ namespace, what: pathText(path) }))];
  for (const { metadata, status } of objectsOf<Stored<PersistentVolumeClaim>>(objects, PERSISTENTVOLUMECLAIMS))
    if (status?.conditions?.some(({ type }) => type === NESTED_SUBVOLUMES))
      lacking.push({ namespace: metadata.namespace, what: `the btrfs subvolumes in ${claimText(metadata.name)}` });
  for (const one of paths) {
    const what = await savePath(client, one, sink, context);
    if (what !== undefined) lacking.push({ namespace: one.namespace, what });
  }
  return unchosen(lacking, accepted);
}

/** Resolves with what is not saved of it. */
async function savePath(client: HttpClient, wanted: HostPath, sink: ArchiveSink, { stdout, stderr }: CliContext) {
  const { claim, ...place } = wanted;
  const { namespace, node, path } = place;
  const [name, title] = [volumeFile(namespace, claim), printable(`${pathText(path)} on ${node}`)];
  try {
    const call = { method: 'POST', path: routeOf(node, 'save'), body: JSON.stringify({ path }) };
    const reader = new NoteReader();
    await sink.add(
      { name, place },
      reader.read(await client.connection.stream({ ...call, accept: 'application/x-tar' })),
    );
    const warning = noteWarning(reader.note());
    if (warning !== undefined) stderr.write(`Warning: ${title}: ${warning}\n`);
    stdout.write(`files of ${title} saved to ${sink.fileOf(name)}\n`);
    return reader.note()?.hasMounts ? `what is mounted inside ${pathText(path)}` : undefined;
  } catch (error) {
    if (error instanceof ApiError && error.code === NODE_METHODS['archives.savePath'].errors.ERR_NO_DATA)
      return undefined;
    stderr.write(`cannot save the files of ${title}: ${printable(systemText(error))}\n`);
    return pathText(path);
  }
}

const waits = ({ status }: Pod) =>
  [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].every(
    ({ state }) => !state?.running,
  );

/** Fills a path that is missing or empty, and that no pod uses yet. Resolves with the node's notes. */
export async function loadPath(
  client: HttpClient,
  archive: SavedArchive,
  { node: former, path }: NonNullable<SavedArchive['place']>,
  moves: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  const node = await standIn(client, former, moves);
  const isAwaited = savedPathAround(await client.get(NODES, '', node), path) !== undefined;
  const user = (await client.list(PODS)).items.find(
    (pod) => pod.spec?.nodeName === node && mountsPath(pod.spec, path) && !hasEnded(pod) && !(isAwaited && waits(pod)),
  );
  if (user) {
    const { namespace, name } = user.metadata;
    throw new CliError(`pod ${namespace}/${name} uses it: stop that, move any files away, and load again`);
  }
  const parameters = Buffer.from(JSON.stringify({ path, replace: false, archiveBytes: archive.bytes }));
  async function* framed() {
    yield parameters;
    yield* archive.read();
  }
  return client.connection.json<string[]>({
    method: 'POST',
    path: routeOf(node, 'load'),
    headers: { [PARAMETERS_LENGTH]: String(parameters.length) },
    contentType: 'application/octet-stream',
    body: Readable.from(framed(), { objectMode: false }),
    timeoutMs: 0,
  });
}
