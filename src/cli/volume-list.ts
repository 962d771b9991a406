/** `skein volume list`: the dashboard's view of volumes. */
import type { Command } from 'commander';
import { BACKUPSCHEDULES } from '../api/backups/resources.js';
import { healthOf } from '../api/backups/summary.js';
import { isForbidden } from '../api/errors.js';
import type { Stored } from '../api/object.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../api/resource.js';
import { claimsFullness, metricsPathOf, nodesToAsk, usedBytesOf, type Fullness } from '../api/summaries/volume-use.js';
import { copiesText, volumeSummaries, type VolumeSummary } from '../api/summaries/volumes.js';
import { bytesText } from '../base/bytes-text.js';
import { concurrently } from '../base/concurrently.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { shortDuration } from './duration.js';
import { systemText } from './failure.js';
import { addListingOptions, openListing, type ListingFlags } from './listing.js';
import { columns } from './printers/columns.js';
import { jsonText } from './printers/documents.js';
import { printable } from './printers/printable.js';
import { poolsOf, poolTable } from './volume-pools.js';

const NODES_AT_ONCE = 32;
const METRICS_TIMEOUT_MS = 5_000;
const HEADINGS = ['NAMESPACE', 'CLAIM', 'STATE', 'USED', 'SIZE', 'NODE', 'COPIES', 'BACKUP'];

export function configureList(command: Command, context: CliContext): void {
  addListingOptions(command.alias('ls'))
    .description(
      'List claims with their usage, node, copies and last backup, and what takes the room in the pool of each node',
    )
    .action((flags: ListingFlags) => list(flags, context));
}

async function fullnessAt(nodes: readonly string[], { connection }: HttpClient, { stderr }: CliContext) {
  const byNode = new Map<string, ReadonlyMap<string, Fullness>>();
  await concurrently(nodes, NODES_AT_ONCE, async (node) => {
    try {
      const call = { path: metricsPathOf(node), accept: 'text/plain', timeoutMs: METRICS_TIMEOUT_MS };
      byNode.set(node, claimsFullness((await connection.request(call)).body.toString()));
    } catch (error) {
      if (!isForbidden(error))
        stderr.write(`Warning: ${printable(`the usage on node ${node} is not shown: ${systemText(error)}`)}\n`);
    }
  });
  return byNode;
}

function rowOf(volume: VolumeSummary & { readonly usedBytes: number | undefined }, nowMs: number): string[] {
  const { namespace, name, state, usedBytes, sizeBytes, node = '-', backup = '-' } = volume;
  const used = usedBytes === undefined ? '-' : bytesText(usedBytes);
  const ageOf = (timeMs: number) => shortDuration(nowMs - timeMs);
  const saved = typeof backup === 'string' ? backup : `${ageOf(Date.parse(backup.time))} ago`;
  return [namespace, name, state, used, bytesText(sizeBytes), node, copiesText(volume, ageOf), saved];
}

async function list(flags: ListingFlags, context: CliContext): Promise<void> {
  const listing = await openListing(PERSISTENTVOLUMECLAIMS, flags, context);
  const [pods, volumes, leases, nodes, schedules] = await Promise.all([
    listing.related(PODS),
    listing.related(PERSISTENTVOLUMES),
    listing.related(LEASES, 'kube-system'),
    listing.related(NODES),
    listing.related(BACKUPSCHEDULES),
  ]);
  const sources = { claims: listing.items, pods, volumes, leases, nodes, schedules: schedules?.map(healthOf) };
  const summaries = volumeSummaries(sources, listing.namespace);
  const fullness = await fullnessAt(nodesToAsk(summaries), listing.client, context);
  const items = summaries.map((one) => ({ ...one, usedBytes: usedBytesOf(one, fullness) }));
  // With a namespace, only the pools that have something of it matter.
  const isWanted = ({ metadata }: Stored) =>
    listing.namespace === '' || items.some(({ node }) => node === metadata.name);
  const pools = await poolsOf(nodes?.filter(isWanted) ?? [], listing.client, context);
  if (flags.output === 'json') return void context.stdout.write(jsonText({ items, pools }));
  if (items.length === 0) context.stderr.write('No volumes found.\n');
  else context.stdout.write(columns([HEADINGS, ...items.map((one) => rowOf(one, context.clock.nowMs()))]));
  if (pools.length > 0) context.stdout.write(`\n${poolTable(pools)}`);
}
