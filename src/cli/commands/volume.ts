/** `skein volume save|load`: the files of claims, out of the cluster and into one that was restored. */
import { Readable } from 'node:stream';
import type { Command } from 'commander';
import { validate } from 'zod/mini';
import { TAR, type ArchiveSink, type SavedArchive } from '../../api/backups/archive-files.js';
import { NoteReader, noteWarning } from '../../api/backups/archive-note.js';
import { volumeFile } from '../../api/backups/catalog.js';
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import { fromFirst, OUTDATED_COPY_HEADER, sourcesOf, type VolumeSource } from '../../api/backups/volume-sources.js';
import { NODE_METHODS } from '../../api/node-calls/methods.js';
import { keyOf, type Stored } from '../../api/object.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../api/resource.js';
import { claimGroups } from '../../api/storage/claim-groups.js';
import { nodesOfVolume, boundVolumeOf, isFullyBound, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { lastHolderOf } from '../../api/storage/current-copies.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { readOwner } from '../../client/volume-owner.js';
import { earlierPassphrase } from '../backups/passphrase.js';
import { loadPath } from '../backups/path-files.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { moved, movesOf, standIn } from '../moved-volumes.js';
import { printable } from '../printers/printable.js';
import { configureFailover } from '../volume-failover.js';
import { configureList } from '../volume-list.js';
import { configurePoints } from '../volume-points.js';
import { configureTrash } from '../volume-trash.js';

type HttpClient = Awaited<ReturnType<typeof connect>>['client'];

interface LoadFlags extends ConnectionFlags {
  readonly move: readonly string[];
  readonly passphraseFile?: string;
}

export function configure(command: Command, context: CliContext): void {
  configureList(command.command('list'), context);
  addConnectionOptions(
    command.command('save').description("Save the data of all claims of skein's classes, each as NAMESPACE.CLAIM.tar"),
  )
    .argument('<directory>', 'Target directory; existing files are not overwritten')
    .action(async (directory: string, flags: ConnectionFlags) => {
      const { directorySink } = await import('../../admin/offline/archive-places.js');
      await saveVolumes((await connect(flags, context)).client, await directorySink(directory), context);
    });
  addConnectionOptions(
    command.command('load').description('Restore saved data into the claims of the same names, which must be empty'),
  )
    .argument('<source>', 'File written by `skein backup -o`, or directory written by `skein volume save`')
    .option('--passphrase-file <file>', 'File with the passphrase of an encrypted backup')
    .option(
      '--move <old=new>',
      'Reassign the volumes of a lost node to another node; repeatable',
      (text: string, texts: readonly string[]) => [...texts, text],
      [],
    )
    .action(async (source: string, { move, passphraseFile, ...flags }: LoadFlags) => {
      const moves = movesOf(move);
      const { client } = await connect(flags, context);
      const { archivesIn } = await import('../../admin/offline/archive-places.js');
      const archives = await archivesIn(source, () => earlierPassphrase(passphraseFile, context));
      if (archives.length === 0) throw new CliError(`${source} holds no files of claims`);
      await loadVolumes(client, archives, moves, context);
    });
  configureFailover(command.command('failover'), context);
  configurePoints(command.command('points'), context);
  configureTrash(command.command('trash'), context);
}

export const isBackedUp = ({ metadata }: PersistentVolumeClaim): boolean =>
  metadata.annotations?.[BACKUP_ANNOTATION.skip] !== 'true';

/** A claim that cannot be saved does not keep the others from being saved. */
export async function saveVolumes(
  client: HttpClient,
  sink: ArchiveSink,
  context: CliContext,
  isWanted: (claim: PersistentVolumeClaim) => boolean = () => true,
): Promise<void> {
  const all = (await claimsOf(client)).flatMap(({ claim, volume }) => {
    const { namespace, name } = claim.metadata;
    if (!volume && isFullyBound(claim))
      context.stderr.write(`Warning: ${keyOf(claim)} has lost its PersistentVolume, so it has no data to save\n`);
    const file = volumeFile(namespace, name);
    return volume?.spec?.csi?.driver === SKEIN_DRIVER && isWanted(claim)
      ? [{ key: keyOf(claim), claim, volume, file }]
      : [];
  });
  const taken = all.find(({ file }) => sink.isTaken(file));
  if (taken) throw new CliError(`${sink.fileOf(taken.file)} exists already: it is not overwritten`);
  let failed = 0;
  const pods = await client.list(PODS).catch((error: unknown) => {
    context.stderr.write(`Warning: the claims of a pod are saved one by one: ${printable(systemText(error))}\n`);
    return { items: [] };
  });
  const claims = all.map(({ claim }) => claim);
  for (const group of claimGroups(claims, pods.items)) {
    const members = all.filter(({ claim }) => group.claims.includes(claim));
    const aliases = await holdInstant(client, group.nodes, members, context);
    for (const { key, volume, file } of members) {
      try {
        const sources = sourcesOf(volume, await leaseOf(client, volume), (await client.list(NODES)).items);
        const { name } = volume.metadata;
        const { source, saved: note } = await fromFirst(sources, (one) =>
          download(client, aliases.get(`${one.node}/${name}`) ?? name, one, (content) =>
            sink.add({ name: file }, content),
          ),
        );
        for (const warning of [source.warning, noteWarning(note)])
          if (warning !== undefined) context.stderr.write(`Warning: ${key}: ${warning}\n`);
        context.stdout.write(`files of ${key} saved to ${sink.fileOf(file)}\n`);
      } catch (error) {
        failed++;
        context.stderr.write(`cannot save the files of ${key}: ${printable(systemText(error))}\n`);
      }
    }
  }
  if (failed > 0) throw new CliError(`${failed} of ${all.length} claims were not saved`);
}

/** Returns, by node and volume, the snapshots of one instant that are saved in place of the volumes. */
async function holdInstant(
  client: HttpClient,
  nodes: readonly string[],
  members: readonly { key: string; volume: PersistentVolume }[],
  context: CliContext,
): Promise<Map<string, string>> {
  const aliases = new Map<string, string>();
  const body = JSON.stringify({ volumes: members.map(({ volume }) => volume.metadata.name) });
  for (const node of nodes) {
    try {
      const held = await client.connection.json<unknown>({ method: 'POST', path: archivesPath(node), body });
      if (!validate(NODE_METHODS['archives.hold'].result.json, held))
        throw new CliError(`node ${node} gave an invalid answer`);
      for (const { volume, alias } of held) aliases.set(`${node}/${volume}`, alias);
    } catch (error) {
      const keys = members.map(({ key }) => key).join(', ');
      context.stderr.write(`Warning: ${keys} are not saved at one instant: ${printable(systemText(error))}\n`);
    }
  }
  return aliases;
}

async function download(
  client: HttpClient,
  volume: string,
  { node, warning }: VolumeSource,
  keep: (content: AsyncIterable<Uint8Array>) => Promise<void>,
) {
  const headers = { [OUTDATED_COPY_HEADER]: String(warning !== undefined) };
  const content = await client.connection.stream({
    path: archivePath(node, volume),
    accept: 'application/x-tar',
    headers,
  });
  const reader = new NoteReader();
  await keep(reader.read(content)).finally(() => content.destroy());
  return reader.note();
}

async function loadVolumes(
  client: HttpClient,
  archives: readonly SavedArchive[],
  moves: ReadonlyMap<string, string>,
  context: CliContext,
): Promise<void> {
  const present = await claimsOf(client);
  let failed = 0;
  for (const archive of archives) {
    const { place } = archive;
    const [namespace = '', ...rest] = archive.name.slice(0, -TAR.length).split('.');
    const name = rest.join('.');
    const title = printable(place ? `the path ${place.path} of ${namespace}` : `${namespace}/${name}`);
    const found = present.find(({ claim }) => claim.metadata.namespace === namespace && claim.metadata.name === name);
    try {
      if (place)
        for (const note of await loadPath(client, archive, place, moves))
          context.stderr.write(`Warning: ${title}: ${printable(note)}\n`);
      else await loadClaim(client, archive, found?.volume, moves);
      context.stdout.write(`files of ${title} are back\n`);
    } catch (error) {
      failed++;
      context.stderr.write(`${title}: ${systemText(error)}\n`);
    }
  }
  const what = archives.some(({ place }) => place) ? 'claims and paths' : 'claims';
  if (failed > 0) throw new CliError(`${failed} of ${archives.length} ${what} did not get their files`);
}

async function loadClaim(
  client: HttpClient,
  archive: SavedArchive,
  bound: Stored<PersistentVolume> | undefined,
  moves: ReadonlyMap<string, string>,
): Promise<void> {
  if (bound?.spec?.csi?.driver !== SKEIN_DRIVER)
    throw new CliError('there is no such claim with a volume of a class of skein');
  // A move gives up the volume's place and its Lease, so the archive must be good for what follows.
  if (nodesOfVolume(bound).some((node) => moves.has(node))) await checkArchive(archive);
  const volume = await moved(client, bound, moves);
  await client.connection.request({
    method: 'PUT',
    path: archivePath(await standIn(client, await machineOf(client, volume), moves), volume.metadata.name),
    contentType: 'application/x-tar',
    body: Readable.from(archive.read(), { objectMode: false }),
    timeoutMs: 0,
  });
}

async function checkArchive(archive: SavedArchive): Promise<void> {
  const { checkedArchive } = await import('../../volumes/archives/unpack-plan.js');
  for await (const _ of checkedArchive(archive.read()));
}

async function claimsOf(client: HttpClient) {
  const [claims, volumes] = await Promise.all([client.list(PERSISTENTVOLUMECLAIMS), client.list(PERSISTENTVOLUMES)]);
  const byName = new Map(volumes.items.map((volume) => [volume.metadata.name, volume]));
  return claims.items.map((claim) => ({ claim, volume: boundVolumeOf(claim, (name) => byName.get(name)) }));
}

const leaseOf = async (client: HttpClient, { metadata }: Stored<PersistentVolume>) =>
  (await readOwner(client, metadata.name)).record;

/** The machine that has the volume itself: of those with copies the one that writes to it, or did last. */
const machineOf = async (client: HttpClient, volume: Stored<PersistentVolume>) =>
  lastHolderOf(await leaseOf(client, volume)) ?? nodesOfVolume(volume)[0] ?? '';

const archivesPath = (node: string) => `/api/v1/nodes/${node}/proxy/skein/v1/volume-archives`;
const archivePath = (node: string, volume: string) => `${archivesPath(node)}/${volume}`;
