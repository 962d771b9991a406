/** `skein image push|list|delete|import`: images in the cluster's own registry, and archives for one node's runtime. */
import { createReadStream } from 'node:fs';
import { open } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import type { Command } from 'commander';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { compareText } from '../../base/text-order.js';
import { CLUSTER_REGISTRY, isDigest, parseImageName } from '../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../api/registry/paths.js';

type NamespaceFlags = ConnectionFlags & { readonly namespace?: string };

interface Listed {
  readonly repository: string;
  readonly digest: string;
  readonly tags: readonly string[];
  readonly sizeBytes: number;
}

export function configure(command: Command, context: CliContext): void {
  const namespaced = (name: string, description: string) =>
    addConnectionOptions(command.command(name).description(description)).option(
      '-n, --namespace <name>',
      'Namespace (default: from the kubeconfig)',
    );
  namespaced('push', "Push an image of this machine's Docker to the cluster's registry; prints its name there")
    .argument('<name>', 'NAME[:TAG]')
    .option('--archive <file>', 'Read the image from an archive of `docker save` instead; - for standard input')
    .action((name: string, flags: NamespaceFlags & { archive?: string }) => push(name, flags, context));
  namespaced('list', "List a namespace's images in the cluster's registry").action((flags: NamespaceFlags) =>
    list(flags, context),
  );
  namespaced('delete', "Delete a tag from the cluster's registry, or an image with all its tags")
    .argument('<name>', 'NAME[:TAG] or NAME@DIGEST')
    .action((name: string, flags: NamespaceFlags) => remove(name, flags, context));
  addConnectionOptions(command.command('import').description('Load an image archive into the cluster; prints its tags'))
    .argument('<file>', 'Archive as `docker save` makes it; - for standard input')
    .action((file: string, flags: ConnectionFlags) => importImage(file, flags, context));
}

/** A name without a registry is in `namespace`; one of another registry loses that registry's host. */
function nameIn(namespace: string, name: string) {
  const [first = '', ...rest] = name.split('/');
  const path = rest.length > 0 && /[.:]|^localhost$/.test(first) ? rest.join('/') : name;
  const parsed = parseImageName(first === CLUSTER_REGISTRY ? path : `${namespace}/${path}`);
  if (!parsed) throw new UsageError(`${JSON.stringify(name)} is not an image name, such as web:1`);
  return parsed;
}

const mebibytes = (bytes: number) => `${(bytes / 2 ** 20).toFixed(1)} MiB`;

async function push(name: string, flags: NamespaceFlags & { archive?: string }, context: CliContext): Promise<void> {
  const { client, namespace } = await connect(flags, context);
  const { repository, reference: tag } = nameIn(flags.namespace ?? namespace, name);
  if (isDigest(tag)) throw new UsageError('an image is pushed by its tag, not by a digest');
  const { archive: file } = flags;
  const archive = file === '-' ? context.stdin : file === undefined ? undefined : await openArchive(file);
  const source = archive ? { archive } : { docker: name.split('/').at(-1)?.includes(':') ? name : `${name}:${tag}` };
  const { pushImage } = await import('../../compose/images/push.js');
  const { image, blobs, sentBlobs, sentBytes } = await pushImage(
    client.connection,
    source,
    { repository, tag },
    context,
  );
  context.stderr.write(`Sent ${sentBlobs} of ${blobs} blobs (${mebibytes(sentBytes)}).\n`);
  context.stdout.write(`${image}\n`);
}

async function list(flags: NamespaceFlags, context: CliContext): Promise<void> {
  const { client, namespace } = await connect(flags, context);
  const path = `/skein/v1/registry/${encodeURIComponent(flags.namespace ?? namespace)}`;
  const { items } = await client.connection.json<{ items: readonly Listed[] }>({ path });
  const rows = items
    .map(({ repository, tags, digest, sizeBytes }) => [
      `${CLUSTER_REGISTRY}/${repository}`,
      tags.join() || '<none>',
      mebibytes(sizeBytes),
      digest,
    ])
    .toSorted((a, b) => compareText(a.join(' '), b.join(' ')));
  if (rows.length === 0) context.stderr.write('No images found.\n');
  else context.stdout.write(columns([['IMAGE', 'TAGS', 'SIZE', 'DIGEST'], ...rows]));
}

async function remove(name: string, flags: NamespaceFlags, context: CliContext): Promise<void> {
  const { client, namespace } = await connect(flags, context);
  const { repository, reference } = nameIn(flags.namespace ?? namespace, name);
  await client.connection.request({
    method: 'DELETE',
    path: `${REGISTRY_ROOT}${repository.path}/manifests/${reference}`,
  });
  context.stdout.write(`image "${name}" deleted\n`);
}

async function importImage(file: string, flags: ConnectionFlags, context: CliContext): Promise<void> {
  const archive = file === '-' ? context.stdin : await openArchive(file);
  const { client } = await connect(flags, context);
  const { tags } = await client.connection.json<{ tags: readonly string[] }>({
    method: 'POST',
    path: '/skein/v1/images',
    contentType: 'application/x-tar',
    body: archive,
    // Gigabytes take their time; a dead server shows by its connection.
    timeoutMs: 0,
  });
  if (tags.length === 0) throw new CliError(`${file} holds no tagged image`);
  for (const tag of tags) context.stdout.write(`${tag}\n`);
}

/** Where the magic of a tar header is. */
const MAGIC_OFFSET = 257;

/** Refuses what is no archive before anything is sent. */
async function openArchive(file: string): Promise<Readable> {
  try {
    const handle = await open(file, 'r');
    try {
      const header = Buffer.alloc(MAGIC_OFFSET + 5);
      const { bytesRead } = await handle.read(header, 0, header.length, 0);
      const isTar = bytesRead === header.length && header.toString('latin1', MAGIC_OFFSET) === 'ustar';
      const isGzip = bytesRead > 2 && header[0] === 0x1f && header[1] === 0x8b;
      if (!isTar && !isGzip) throw new CliError(`${file} is not an image archive (tar)`);
    } finally {
      await handle.close();
    }
    return createReadStream(file);
  } catch (cause) {
    if (cause instanceof CliError) throw cause;
    throw new CliError(`cannot read the archive: ${systemText(cause)}`, 1, { cause });
  }
}
