/** Chooses the release for another machine: a file that was named, a download, that of a peer, or this program. */
import { createWriteStream } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { isReady } from '../../api/readiness.js';
import { NODES } from '../../api/resource.js';
import { isPeerNode } from '../../api/skein/node-kinds.js';
import type { HttpClient } from '../../client/http-client.js';
import { InvalidReleaseError, OWN_ROOT, pack, shipsNode } from '../../installation/program.js';
import { systemCommand } from '../../platform/host/command.js';
import { packageVersion } from '../../platform/host/package-version.js';
import type { CliContext } from '../context.js';
import { CliError, describeFailure } from '../failure.js';
import { openRelease, OWN_ARCH } from '../release-archives.js';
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

/** Resolves with the path of an archive. */
export async function releaseFor({ arch, named, folder, client }: WantedRelease, context: CliContext): Promise<string> {
  if (named.length > 0) {
    const chosen = named.find((one) => archOf(one) === arch) ?? named.find((one) => archOf(one) === undefined);
    if (chosen === undefined) throw new CliError(`the machine needs a release for ${arch}, and --release names none`);
    return (await openRelease(chosen, folder, context, arch)).file;
  }
  if (context.env['SKEIN_URL']) return (await openRelease(packageVersion(), folder, context, arch)).file;
  const file = join(folder, 'release.tar.gz');
  if (client && (await fetchFromNode(client, arch, file, context))) return file;
  // The rest of the program runs on any CPU, with the Node.js of the machine.
  const withNode = process.platform === 'linux' && arch === OWN_ARCH && shipsNode(OWN_ROOT);
  await pack(systemCommand, OWN_ROOT, withNode, file).catch((cause: unknown) => {
    throw cause instanceof InvalidReleaseError ? new CliError(cause.message, 1, { cause }) : cause;
  });
  return file;
}

/** The cluster's own release is the one that is sure to join it. False if no peer with that CPU gives it. */
async function fetchFromNode(client: HttpClient, arch: string, file: string, context: CliContext): Promise<boolean> {
  const { items } = await client.list(NODES, { labelSelector: `kubernetes.io/arch=${arch}` });
  for (const { metadata } of items.filter(isPeerNode).filter(isReady).slice(0, MAX_NODES_ASKED)) {
    progress(context)(`fetching skein from ${metadata.name}`);
    try {
      const path = `/skein/v1/release/${encodeURIComponent(metadata.name)}`;
      await pipeline(await client.connection.stream({ path, timeoutMs: PACKING_MS }), createWriteStream(file));
      return true;
    } catch (error) {
      progress(context)(`${metadata.name} has none to give: ${describeFailure(error).text}`);
    }
  }
  return false;
}
