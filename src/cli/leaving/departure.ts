/**
 * What commands do for volume data before they remove a machine: they name what would be lost, refuse without
 * `--allow-data-loss`, and move replicated volumes away with a final copy. Only data that was named is ever given up.
 */
import type { Command } from 'commander';
import { ApiError, isNotFound } from '../../api/errors.js';
import { isUpstreamKubelet } from '../../api/skein/node-kinds.js';
import { isReady } from '../../api/readiness.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../api/resource.js';
import { claimNamesOf, isCopiedSlowly } from '../../api/storage/claims.js';
import { lastHolderOf, ownerLeaseOf } from '../../api/storage/current-copies.js';
import { acceptedCopiesOf } from '../../api/storage/lease-notes.js';
import { acceptancePatch, otherHomesOf } from '../../api/storage/pending-failovers.js';
import { VOLUMESNAPSHOTCONTENTS } from '../../api/storage/snapshots.js';
import { isTrashRecord, TRASH_PATH } from '../../api/storage/trash.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { HttpClient } from '../../client/http-client.js';
import { hasEnded, UNCORDON } from '../../api/skein/drains.js';
import { podsOn, unlessGone } from './drain.js';
import { readStoredVolumes } from './stored-volumes.js';
import type { ClusterStatus } from '../commands/status.js';
import { connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { printable } from '../printers/printable.js';
import { durationOf } from '../protections.js';
import { progress } from '../service.js';
import { describeTrash, describeVolume, lossesOnDisk, planDeparture } from './plan.js';
import type { ClusterVolumes, DeparturePlan, Leaving } from './plan.js';

export interface LeavingFlags {
  readonly allowDataLoss?: boolean;
  readonly moveTimeout?: string;
}

const MOVE_TIMEOUT = '10m';
const POLL_MS = 1_000;
const ASK_TIMEOUT_MS = 15_000;

export const addLeavingOptions = (command: Command): Command =>
  command
    .option('--allow-data-loss', 'Go on although volume data exists only on that machine')
    .option(
      '--move-timeout <duration>',
      `How long to wait for replicated volumes to move; 0 moves none (default: until they have made no progress for ${MOVE_TIMEOUT})`,
    );

export const timeoutOf = ({ moveTimeout = MOVE_TIMEOUT }: LeavingFlags): number =>
  durationOf('--move-timeout', moveTimeout);
const listed = (lines: readonly string[]) => lines.map((line) => `  ${printable(line)}\n`).join('');

/** The Leases come first: a volume's copies are recorded before its Lease is released. */
export async function readCluster(client: Client, node: string): Promise<ClusterVolumes> {
  const leases = (await client.list(LEASES, { namespace: 'kube-system' })).items;
  const volumes = (await client.list(PERSISTENTVOLUMES)).items;
  const nodes = (await client.list(NODES)).items;
  const snapshots = await client.list(VOLUMESNAPSHOTCONTENTS).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  const pods = await podsOn(client, node);
  const claims = (await client.list(PERSISTENTVOLUMECLAIMS)).items;
  return { leases, volumes, claims, nodes, pods, snapshots: snapshots?.items ?? [] };
}

export function obstacleOf(cluster: ClusterVolumes, node: string, status: ClusterStatus, flags: LeavingFlags) {
  if (!isReady(cluster.nodes.find(({ metadata }) => metadata.name === node))) return `node ${node} is not ready`;
  if (status.majority?.held === false) return 'volumes cannot move without a majority';
  return timeoutOf(flags) === 0 ? '--move-timeout is 0' : undefined;
}

export class Departure {
  /** @param source absent if the cluster cannot be queried, or the machine has no node. */
  constructor(
    private readonly plan: DeparturePlan,
    private readonly source: { readonly client: Client; readonly leaving: Leaving } | undefined,
    private readonly flags: LeavingFlags,
    private readonly context: CliContext,
  ) {}

  /** Prints what will happen. Throws if data would be lost and the flags do not allow that. */
  announce(): void {
    const { moving, losses, warnings = [] } = this.plan;
    const { stderr } = this.context;
    for (const warning of warnings) stderr.write(`Warning: ${printable(warning)}\n`);
    if (losses.length > 0) stderr.write(`This data would be lost:\n${listed(losses)}`);
    if (losses.length > 0 && this.flags.allowDataLoss !== true)
      throw new CliError('nothing was changed. Save or delete that data first, or add --allow-data-loss');
    if (moving.length > 0)
      stderr.write(`These volumes move to other nodes first:\n${listed(moving.map(describeVolume))}`);
  }

  /** Lets copies take over the volumes whose loss was announced. The node must have left the cluster. */
  async acceptLosses(client: Client, { volumes, leases }: ClusterVolumes, node: string): Promise<boolean> {
    const leaseNamed = new Map(leases.map((lease) => [lease.metadata.name, lease]));
    const named = volumes.filter((one) => this.plan.losses.some((loss) => loss.startsWith(`${describeVolume(one)}:`)));
    let isWritten = false;
    for (const [record, group] of Map.groupBy(named, (one) => ownerLeaseOf(one.metadata.name, leaseNamed))) {
      const copies = otherHomesOf(group, node);
      if (!record || lastHolderOf(record) !== node || acceptedCopiesOf(record).length > 0 || !copies[0]) continue;
      await client.patch(LEASES, 'kube-system', record.metadata.name ?? '', 'merge', acceptancePatch(record, copies));
      isWritten = true;
    }
    return isWritten;
  }

  /** Resolves once other nodes have all data that was not announced as lost, with the node if this call cordoned it. */
  async moveVolumes(): Promise<string | undefined> {
    if (!this.source) return undefined;
    const { client, leaving } = this.source;
    const { context } = this;
    let deadlineMs = context.clock.monotonicMs() + timeoutOf(this.flags);
    let cordoned: string | undefined;
    try {
      for (let round = 0; ; round++) {
        // The confirmation may have taken long, and a node may fail while this waits.
        const cluster = await readCluster(client, leaving.node);
        const { moving, losses } = planDeparture(cluster, leaving);
        const unannounced = losses.filter((loss) => !this.plan.losses.includes(loss));
        if (unannounced.length > 0)
          throw new CliError(
            `the machine was not removed, because this data would be lost now:\n${listed(unannounced).trimEnd()}`,
          );
        if (moving.length === 0) return cordoned;
        if (this.flags.moveTimeout === undefined && (await isAnyAdvancing(client, moving)))
          deadlineMs = context.clock.monotonicMs() + timeoutOf(this.flags);
        if (context.clock.monotonicMs() >= deadlineMs) throw notMoved(moving);
        if (round === 0) {
          progress(context)(
            `cordoning node ${leaving.node}, stopping the pods of these volumes and waiting for their final copies`,
          );
          cordoned = await cordon(client, cluster, leaving.node);
        }
        await stopUsers(client, leaving.node, moving);
        await context.clock.sleep(POLL_MS);
      }
    } catch (error) {
      if (cordoned !== undefined) await uncordon(client, cordoned, context);
      throw error;
    }
  }
}

async function isAnyAdvancing(client: Client, volumes: readonly PersistentVolume[]): Promise<boolean> {
  for (const { spec } of volumes) {
    const { namespace, name } = spec?.claimRef ?? {};
    if (namespace === undefined || name === undefined) continue;
    const claim = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name).catch(unlessGone);
    if (claim && isCopiedSlowly(claim)) return true;
  }
  return false;
}

const notMoved = (volumes: readonly PersistentVolume[]) =>
  new CliError(
    `the machine was not removed, because no other node has received:\n${listed(volumes.map(describeVolume))}` +
      'See the Events of the claims. Raise --move-timeout, or give the data up with --move-timeout 0 --allow-data-loss',
  );

/** Resolves with the node, unless it was cordoned already. */
export async function cordon(client: Client, { nodes }: ClusterVolumes, node: string): Promise<string | undefined> {
  if (nodes.find(({ metadata }) => metadata.name === node)?.spec?.unschedulable) return undefined;
  await client.patch(NODES, '', node, 'merge', { spec: { unschedulable: true } });
  return node;
}

/** A failure here is only a warning, so that it hides no earlier error. */
export async function uncordon(client: Client, node: string, { stderr }: CliContext): Promise<void> {
  await client.patch(NODES, '', node, 'merge', UNCORDON).catch((error: unknown) => {
    if (!isNotFound(error)) stderr.write(`Warning: node ${node} stays cordoned: ${systemText(error)}\n`);
  });
}

/** Deletes them with their grace period. A disruption budget cannot keep a pod on a machine that leaves. */
async function stopUsers(client: Client, node: string, volumes: readonly PersistentVolume[]): Promise<void> {
  const claims = new Set(volumes.map(({ spec }) => `${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`));
  for (const pod of await podsOn(client, node)) {
    const { namespace, name, uid, deletionTimestamp } = pod.metadata;
    if (deletionTimestamp || hasEnded(pod) || !claimNamesOf(pod).some((claim) => claims.has(`${namespace}/${claim}`)))
      continue;
    await client.delete(PODS, namespace, name, { preconditions: { uid } }).catch(unlessGone);
  }
}

/**
 * The departure for `reset` and `uninstall`, which erase the disk. If the cluster cannot be queried, all data on the
 * disk counts as lost.
 */
export async function departureOfThisMachine(
  node: string | undefined,
  dataDir: string,
  flags: LeavingFlags,
  context: CliContext,
): Promise<Departure> {
  timeoutOf(flags);
  const stored = await readStoredVolumes(dataDir);
  const unasked = (why: string) => {
    const losses = lossesOnDisk(stored, node ?? '', undefined);
    if (losses.length > 0) context.stderr.write(`No volume can be checked or moved from here: ${why}\n`);
    return new Departure({ moving: [], losses }, undefined, flags, context);
  };
  if (node === undefined) return unasked('this machine is in no cluster');
  let known: { client: HttpClient; status: ClusterStatus; cluster: ClusterVolumes };
  try {
    const { client } = await connect({ dataDir }, context);
    const status = await client.connection.json<ClusterStatus>({ path: '/skein/v1/status', timeoutMs: ASK_TIMEOUT_MS });
    known = { client, status, cluster: await readCluster(client, node) };
  } catch (error) {
    return unasked(
      `${systemText(error)}\nStart the agent. For a worker, run "skein peer remove ${node}" on a peer first.`,
    );
  }
  const { client, status, cluster } = known;
  if (status.self.name !== node) return unasked(`the kubeconfig leads to node ${status.self.name}`);
  if (status.registered?.some(({ id, name }) => name === node && id !== status.self.id))
    return unasked(`another machine is also named ${node}`);
  const leaving = { node, obstacle: obstacleOf(cluster, node, status, flags), isErased: true };
  const { losses, ...rest } = planDeparture(cluster, leaving);
  const plan = { ...rest, losses: [...losses, ...lossesOnDisk(stored, node, cluster)] };
  return new Departure(plan, { client, leaving }, flags, context);
}

/** The departure for `peer remove`. */
export async function departureOfPeer(
  client: HttpClient,
  status: ClusterStatus,
  node: string,
  flags: LeavingFlags,
  context: CliContext,
): Promise<Departure> {
  const cluster = await readCluster(client, node);
  const leaving = { node, obstacle: obstacleOf(cluster, node, status, flags), isErased: false };
  const { losses, ...rest } = planDeparture(cluster, leaving);
  const machine = cluster.nodes.find(({ metadata }) => metadata.name === node);
  const hasTrash = isReady(machine) && !isUpstreamKubelet(machine?.metadata.labels);
  const trash = hasTrash ? await trashOf(client, node, context) : [];
  return new Departure({ ...rest, losses: [...losses, ...trash] }, { client, leaving }, flags, context);
}

/** A machine that does not answer is what this command is for, so that is only a warning. */
async function trashOf({ connection }: HttpClient, node: string, { stderr }: CliContext): Promise<string[]> {
  try {
    const path = `/api/v1/nodes/${encodeURIComponent(node)}/proxy${TRASH_PATH}`;
    const answer = await connection.json<{ items?: unknown } | null>({ path, timeoutMs: ASK_TIMEOUT_MS });
    const records = Array.isArray(answer?.items) ? answer.items.filter(isTrashRecord) : [];
    return describeTrash(records.map(({ id, claim }) => ({ id, claim: claim && `${claim.namespace}/${claim.name}` })));
  } catch (error) {
    // A release without a trash answers 404.
    if (!(error instanceof ApiError && error.code === 404))
      stderr.write(`Warning: the trash of node ${node} is unknown: ${printable(systemText(error))}\n`);
    return [];
  }
}
