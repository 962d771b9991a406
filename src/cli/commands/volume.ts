/** `skein volume save|load`: the files of claims, out of the cluster and into one that was restored. */
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { isNotFound } from '../../api/errors.js';
import { LEASES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../api/resource.js';
import { nodesOfVolume, boundVolumeOf, SKEIN_DRIVER, writeLeaseName } from '../../api/storage/claims.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { moved, movesOf, standIn } from '../moved-volumes.js';

type HttpClient = Awaited<ReturnType<typeof connect>>['client'];

const LAST_HOLDER = 'volumes.skein.dev/last-holder';
const ENDING = '.tar';

export function configure(command: Command, context: CliContext): void {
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
}

export async function saveVolumes(client: HttpClient, directory: string, context: CliContext): Promise<void> {
  await makeDirectories(directory, 0o700);
  for (const { claim, volume } of await volumesOf(client)) {
    const { namespace = '', name = '' } = claim.metadata;
    const file = join(directory, `${namespace}.${name}${ENDING}`);
    if (existsSync(file)) throw new CliError(`${file} exists already: it is not overwritten`);
    const path = archivePath(await machineOf(client, volume), volume);
    try {
      const content = await client.connection.stream({ path, accept: 'application/x-tar' });
      await pipeline(content, createWriteStream(`${file}.part`, { mode: 0o600, flush: true }));
      await renameForGood(`${file}.part`, file);
    } catch (cause) {
      await rm(`${file}.part`, { force: true });
      throw new CliError(`cannot save the files of ${namespace}/${name}: ${systemText(cause)}`, 1, { cause });
    }
    context.stdout.write(`files of ${namespace}/${name} saved to ${file}\n`);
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
  const present = await volumesOf(client);
  let failed = 0;
  for (const file of files) {
    const [namespace = '', ...rest] = file.slice(0, -ENDING.length).split('.');
    const name = rest.join('.');
    const found = present.find(({ claim }) => claim.metadata.namespace === namespace && claim.metadata.name === name);
    try {
      if (!found) throw new CliError('there is no such claim with a volume of a class of skein');
      const volume = await moved(client, found.volume, moves);
      await client.connection.request({
        method: 'PUT',
        path: archivePath(await standIn(client, await machineOf(client, volume), moves), volume),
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

async function volumesOf(client: HttpClient) {
  const [claims, volumes] = await Promise.all([
    client.list<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS),
    client.list<PersistentVolume>(PERSISTENTVOLUMES),
  ]);
  const byName = new Map(volumes.items.map((volume) => [volume.metadata.name, volume]));
  return claims.items.flatMap((claim) => {
    const volume = boundVolumeOf(claim, (name) => byName.get(name));
    return volume?.spec?.csi?.driver === SKEIN_DRIVER ? [{ claim, volume }] : [];
  });
}

/** The machine that has the volume itself: of those with copies the one that writes to it, or did last. */
async function machineOf(client: HttpClient, volume: PersistentVolume): Promise<string> {
  const [first = ''] = nodesOfVolume(volume);
  try {
    const lease = await client.get<Lease>(LEASES, 'kube-system', writeLeaseName(volume.metadata.name ?? ''));
    return lease.spec?.holderIdentity || lease.metadata.annotations?.[LAST_HOLDER] || first;
  } catch (error) {
    if (isNotFound(error)) return first;
    throw error;
  }
}

const archivePath = (node: string, { metadata }: PersistentVolume) =>
  `/api/v1/nodes/${node}/proxy/skein/v1/volume-archives/${metadata.name}`;
