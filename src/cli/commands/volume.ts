/** `skein volume save|load`: the files of claims, out of the cluster and into one that was restored. */
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { NoteReader, noteWarning } from '../../api/backups/archive-note.js';
import { fromFirst, OUTDATED_COPY_HEADER, sourcesOf, type VolumeSource } from '../../api/backups/volume-sources.js';
import { isNotFound } from '../../api/errors.js';
import { NODE_METHODS } from '../../api/node-calls/methods.js';
import { keyOf, type Stored } from '../../api/object.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../api/resource.js';
import { claimGroups } from '../../api/storage/claim-groups.js';
import { nodesOfVolume, boundVolumeOf, isFullyBound, SKEIN_DRIVER, writeLeaseName } from '../../api/storage/claims.js';
import { lastHolderOf } from '../../api/storage/current-copies.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { moved, movesOf, standIn } from '../moved-volumes.js';
import { printable } from '../printers/printable.js';
import { configureList } from '../volume-list.js';
import { configurePoints } from '../volume-points.js';
import { configureTrash } from '../volume-trash.js';

type HttpClient = Awaited<ReturnType<typeof connect>>['client'];

const ENDING = '.tar';

export function configure(command: Command, context: CliContext): void {
  configureList(command.command('list'), context);
  addConnectionOptions(
    command.command('save').description("Save the data of all claims of skein's classes, each as NAMESPACE.CLAIM.tar"),
  )
    .argument('<directory>', 'Target directory; existing files are not overwritten')
    .action(async (directory: string, flags: ConnectionFlags) =>
      saveVolumes((await connect(flags, context)).client, directory, context),
    );
  addConnectionOptions(
    command.command('load').description('Restore saved data into the claims of the same names, which must be empty'),
  )
    .argument('<directory>', 'Directory written by `skein volume save`')
    .option(
      '--move <old=new>',
      'Reassign the volumes of a lost node to another node; repeatable',
      (text: string, texts: readonly string[]) => [...texts, text],
      [],
    )
    .action(async (directory: string, { move, ...flags }: ConnectionFlags & { readonly move: readonly string[] }) => {
      const moves = movesOf(move);
      await loadVolumes((await connect(flags, context)).client, directory, moves, context);
    });
  configurePoints(command.command('points'), context);
  configureTrash(command.command('trash'), context);
}

/** A claim that cannot be saved does not keep the others from being saved. */
export async function saveVolumes(client: HttpClient, directory: string, context: CliContext): Promise<void> {
  await makeDirectories(directory, 0o700);
  const all = (await claimsOf(client)).flatMap(({ claim, volume }) => {
    const { namespace, name } = claim.metadata;
    if (!volume && isFullyBound(claim))
      context.stderr.write(`Warning: ${keyOf(claim)} has lost its PersistentVolume, so it has no data to save\n`);
    const file = join(directory, `${namespace}.${name}${ENDING}`);
    return volume?.spec?.csi?.driver === SKEIN_DRIVER ? [{ key: keyOf(claim), claim, volume, file }] : [];
  });
  const taken = all.find(({ file }) => existsSync(file));
  if (taken) throw new CliError(`${taken.file} exists already: it is not overwritten`);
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
          download(client, aliases.get(`${one.node}/${name}`) ?? name, one, file),
        );
        for (const warning of [source.warning, noteWarning(note)])
          if (warning !== undefined) context.stderr.write(`Warning: ${key}: ${warning}\n`);
        context.stdout.write(`files of ${key} saved to ${file}\n`);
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
      if (!NODE_METHODS['archives.hold'].result.json(held)) throw new CliError(`node ${node} gave an invalid answer`);
      for (const { volume, alias } of held) aliases.set(`${node}/${volume}`, alias);
    } catch (error) {
      const keys = members.map(({ key }) => key).join(', ');
      context.stderr.write(`Warning: ${keys} are not saved at one instant: ${printable(systemText(error))}\n`);
    }
  }
  return aliases;
}

async function download(client: HttpClient, volume: string, { node, warning }: VolumeSource, file: string) {
  const headers = { [OUTDATED_COPY_HEADER]: String(warning !== undefined) };
  try {
    const content = await client.connection.stream({
      path: archivePath(node, volume),
      accept: 'application/x-tar',
      headers,
    });
    const reader = new NoteReader();
    await pipeline(reader.read(content), createWriteStream(`${file}.part`, { mode: 0o600, flush: true }));
    await renameForGood(`${file}.part`, file);
    return reader.note();
  } catch (error) {
    await rm(`${file}.part`, { force: true });
    throw error;
  }
}

async function loadVolumes(
  client: HttpClient,
  directory: string,
  moves: ReadonlyMap<string, string>,
  context: CliContext,
): Promise<void> {
  const files = (await readdir(directory)).filter((name) => name.endsWith(ENDING)).toSorted();
  if (files.length === 0) throw new CliError(`${directory} holds no files of claims`);
  const present = await claimsOf(client);
  let failed = 0;
  for (const file of files) {
    const [namespace = '', ...rest] = file.slice(0, -ENDING.length).split('.');
    const name = rest.join('.');
    const found = present.find(({ claim }) => claim.metadata.namespace === namespace && claim.metadata.name === name);
    try {
      if (found?.volume?.spec?.csi?.driver !== SKEIN_DRIVER)
        throw new CliError('there is no such claim with a volume of a class of skein');
      // A move gives up the volume's place and its Lease, so the archive must be good for what follows.
      if (nodesOfVolume(found.volume).some((node) => moves.has(node))) await checkArchive(join(directory, file));
      const volume = await moved(client, found.volume, moves);
      await client.connection.request({
        method: 'PUT',
        path: archivePath(await standIn(client, await machineOf(client, volume), moves), volume.metadata.name),
        contentType: 'application/x-tar',
        body: createReadStream(join(directory, file)),
        timeoutMs: 0,
      });
      context.stdout.write(`files of ${namespace}/${name} are back\n`);
    } catch (error) {
      failed++;
      context.stderr.write(`${namespace}/${name}: ${systemText(error)}\n`);
    }
  }
  if (failed > 0) throw new CliError(`${failed} of ${files.length} claims did not get their files`);
}

async function checkArchive(file: string): Promise<void> {
  const { checkedArchive } = await import('../../node/volumes/archives/unpack-plan.js');
  for await (const _ of checkedArchive(createReadStream(file)));
}

async function claimsOf(client: HttpClient) {
  const [claims, volumes] = await Promise.all([client.list(PERSISTENTVOLUMECLAIMS), client.list(PERSISTENTVOLUMES)]);
  const byName = new Map(volumes.items.map((volume) => [volume.metadata.name, volume]));
  return claims.items.map((claim) => ({ claim, volume: boundVolumeOf(claim, (name) => byName.get(name)) }));
}

const leaseOf = (client: HttpClient, { metadata }: Stored<PersistentVolume>) =>
  client.get(LEASES, 'kube-system', writeLeaseName(metadata.name)).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
    return undefined;
  });

/** The machine that has the volume itself: of those with copies the one that writes to it, or did last. */
const machineOf = async (client: HttpClient, volume: Stored<PersistentVolume>) =>
  lastHolderOf(await leaseOf(client, volume)) ?? nodesOfVolume(volume)[0] ?? '';

const archivesPath = (node: string) => `/api/v1/nodes/${node}/proxy/skein/v1/volume-archives`;
const archivePath = (node: string, volume: string) => `${archivesPath(node)}/${volume}`;
