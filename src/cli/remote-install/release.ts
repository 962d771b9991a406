/** Chooses the release for another machine: a file that was named, a download, that of a peer, or this program. */
import { createWriteStream, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { isReady } from '../../api/readiness.js';
import { NODES } from '../../api/resource.js';
import { isPeerNode } from '../../api/skein/node-kinds.js';
import { tarOf } from '../../base/tar.js';
import type { HttpClient } from '../../client/http-client.js';
import { HASH_HEADER, InvalidReleaseError, OWN_ROOT, partsOf, shipsNode, sumOf } from '../../installation/program.js';
import { packageVersion } from '../../platform/host/package-version.js';
import { entriesAt } from '../compose/operations/local-archive.js';
import type { CliContext } from '../context.js';
import { CliError, describeFailure } from '../failure.js';
import { openRelease, OWN_ARCH, type Archive } from '../release-archives.js';
import { progress } from '../service.js';

export interface WantedRelease {
  readonly arch: string;
  readonly named: readonly string[];
  /** Takes what is downloaded or packed. */
  readonly folder: string;
  /** Of the cluster that the machine joins. */
  readonly client: HttpClient | undefined;
}

const MAX_NODES_ASKED = 3;
/** A small machine compresses slowly. */
const PACKING_MS = 600_000;

const archOf = (file: string) => /-linux-(amd64|arm64)\.tar\.gz$/.exec(file)?.[1];

export async function releaseFor(
  { arch, named, folder, client }: WantedRelease,
  context: CliContext,
): Promise<Archive> {
  if (named.length > 0) {
    const chosen = named.find((one) => archOf(one) === arch) ?? named.find((one) => archOf(one) === undefined);
    if (chosen === undefined) throw new CliError(`the machine needs a release for ${arch}, and --release names none`);
    return openRelease(chosen, folder, context, arch);
  }
  if (context.env['SKEIN_URL']) return openRelease(packageVersion(), folder, context, arch);
  const file = join(folder, 'release.tar.gz');
  const hash = client && (await fetchFromNode(client, arch, file, context));
  if (hash !== undefined) return { file, hash };
  // The rest of the program runs on any CPU, with the Node.js of the machine.
  const withNode = process.platform === 'linux' && arch === OWN_ARCH && shipsNode(OWN_ROOT);
  await packHere(withNode, file).catch((cause: unknown) => {
    throw cause instanceof InvalidReleaseError ? new CliError(cause.message, 1, { cause }) : cause;
  });
  return { file, hash: await sumOf(file) };
}

/** The `tar` of Windows lets everybody write to every file, and that of macOS adds files of its own. */
async function packHere(withNode: boolean, file: string): Promise<void> {
  const parts = await partsOf(OWN_ROOT, withNode);
  const entries = parts.flatMap((part) => [...entriesAt(realpathSync(join(OWN_ROOT, part)), `skein/${part}`, false)]);
  await pipeline(tarOf(entries), createGzip(), createWriteStream(file));
}

/** The cluster's own release is the one that is sure to join it. Resolves with its hash if a peer gives it. */
async function fetchFromNode(client: HttpClient, arch: string, file: string, context: CliContext) {
  const { items } = await client.list(NODES, { labelSelector: `kubernetes.io/arch=${arch}` });
  for (const { metadata } of items.filter(isPeerNode).filter(isReady).slice(0, MAX_NODES_ASKED)) {
    progress(context)(`fetching skein from ${metadata.name}`);
    try {
      const path = `/skein/v1/release/${encodeURIComponent(metadata.name)}`;
      const response = await client.connection.stream({ path, timeoutMs: PACKING_MS });
      await pipeline(response, createWriteStream(file));
      const hash = await sumOf(file);
      if (hash !== response.headers[HASH_HEADER]) throw new CliError('it did not confirm the SHA-256 of what arrived');
      return hash;
    } catch (error) {
      progress(context)(`${metadata.name} has none to give: ${describeFailure(error).text}`);
    }
  }
  return undefined;
}
