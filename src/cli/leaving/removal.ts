/**
 * `skein peer remove`: moves a machine's volumes and pods away, ends its membership, deletes its Node, and waits for
 * new copies of its volumes. Each step goes by the state of the cluster, so a repeated command does what is left.
 */
import { isNotFound } from '../../api/errors.js';
import { controllerOf, keyOf } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { NODES, PODS } from '../../api/resource.js';
import { belongsToNode, CANCEL_DRAIN, drainOf, hasEnded, isInTheWay } from '../../api/skein/drains.js';
import type { Client } from '../../client/client.js';
import type { ClusterStatus } from '../commands/status.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { printable } from '../printers/printable.js';
import { cordon, obstacleOf, readCluster, timeoutOf, uncordon } from './departure.js';
import type { Departure, LeavingFlags } from './departure.js';
import { askForDrain, podsOn, sayingOnInterrupt, unlessGone } from './drain.js';
import { leftPaths } from './left-paths.js';
import type { ClusterVolumes } from './plan.js';
import { machineOf, remainsOf, volumesOn } from './remains.js';
import { waitFor } from './waiting.js';

export interface RemovalFlags extends LeavingFlags {
  readonly force?: boolean;
}

export interface RemovalDeps {
  /** It leads to a peer that stays, if there is one. */
  readonly client: Client;
  readonly status: () => Promise<ClusterStatus>;
  readonly departure: (node: string, status: ClusterStatus) => Promise<Departure>;
  /** Ends the membership of the peer or worker, and reports that. */
  readonly revoke: () => Promise<void>;
}

/** Longer than an election. */
const DELETION_MS = 60_000;
/** A drain can delay a pod for this long, but not even a disruption budget can keep one on a machine that leaves. */
const DRAIN_PATIENCE_MS = 2 * 60_000;

/** @param target the name of a node, or a peer id. */
export async function removeMachine(
  deps: RemovalDeps,
  target: string,
  flags: RemovalFlags,
  context: CliContext,
): Promise<void> {
  const { client } = deps;
  timeoutOf(flags);
  const status = await deps.status();
  const { isMember, node } = machineOf(status, target);
  // The server refuses to remove the only peer, so nothing may be stopped for it.
  const isOnlyPeer = status.registered?.length === 1 && status.registered[0]?.name === node;
  if (node === undefined || isOnlyPeer) return deps.revoke();
  const before = await readCluster(client, node);
  const uid = before.nodes.find(({ metadata }) => metadata.name === node)?.metadata.uid;
  const affected = volumesOn(before, node);
  const isListed = isMember || uid !== undefined;
  if (!isListed && affected.length === 0 && !before.pods?.length) return deps.revoke();

  const departure = isListed ? await deps.departure(node, status) : undefined;
  if (departure) {
    departure.announce();
    for (const text of leftPaths(await podsOn(client, node))) context.stderr.write(`Warning: ${printable(text)}\n`);
    let cordoned = await departure.moveVolumes();
    const wasForced = drainOf(before.nodes.find(({ metadata }) => metadata.name === node))?.isForced;
    try {
      if (!flags.force && obstacleOf(before, node, status, flags) === undefined) {
        cordoned ??= await cordon(client, before, node);
        warnOfBarePods(before, context);
        await drain(client, node, timeoutOf(flags), context);
        // Another machine may have failed during the drain.
        await departure.moveVolumes();
      }
      if (isMember) await deps.revoke();
    } catch (error) {
      if (cordoned !== undefined) await uncordon(client, cordoned, context);
      else if (!wasForced) await cancelDrain(client, node, context);
      throw error;
    }
  }
  try {
    if (uid !== undefined) await deleteNode(client, node, uid, context);
    if (!isMember) context.stdout.write(`node "${node}" removed\n`);
    await awaitRemains({ ...deps, departure }, node, affected, timeoutOf(flags), context);
  } catch (error) {
    const advice = `To finish the removal, run \`skein peer remove ${node}\` on a peer that stays`;
    throw new CliError(`${systemText(error)}\n${advice}`, 1, { cause: error });
  }
}

/** Pods that come later have bypassed the cordon, and so would their successors. */
async function drain(client: Client, node: string, timeoutMs: number, context: CliContext): Promise<void> {
  const { clock } = context;
  const uids = new Set((await podsOn(client, node)).filter(isInTheWay).map(({ metadata }) => metadata.uid));
  if (uids.size === 0) return;
  await askForDrain(client, node, true);
  using _ = sayingOnInterrupt(node, context);
  const patientUntilMs = clock.monotonicMs() + Math.min(DRAIN_PATIENCE_MS, timeoutMs / 2);
  const left = await waitFor(context, timeoutMs, async () => {
    const machine = await client.get(NODES, '', node);
    // A machine that has failed meanwhile stops no pod.
    if (!isReady(machine)) return [];
    const progress = drainOf(machine);
    if (!progress) throw new CliError(`the machine was not removed, because the drain of node ${node} was cancelled`);
    const pods = (await podsOn(client, node)).filter((pod) => uids.has(pod.metadata.uid) && isInTheWay(pod));
    const isLate = clock.monotonicMs() >= patientUntilMs;
    for (const { metadata } of isLate ? pods.filter((pod) => !pod.metadata.deletionTimestamp) : [])
      await client
        .delete(PODS, metadata.namespace, metadata.name, { preconditions: { uid: metadata.uid } })
        .catch(unlessGone);
    const isExplained = pods.length > 0 && progress.reason === 'Draining' && !isLate;
    return isExplained ? progress.lines : pods.map((pod) => `pod ${keyOf(pod)} to stop`);
  });
  if (left !== undefined) context.stderr.write(`Warning: the removal does not wait any longer for ${left}\n`);
}

/** A failure here is only a warning, so that it hides no earlier error. */
async function cancelDrain(client: Client, node: string, { stderr }: CliContext): Promise<void> {
  await client.patch(NODES, '', node, 'merge', CANCEL_DRAIN).catch((error: unknown) => {
    if (!isNotFound(error)) stderr.write(`Warning: the drain of node ${node} goes on: ${systemText(error)}\n`);
  });
}

function warnOfBarePods({ pods = [] }: ClusterVolumes, { stderr }: CliContext): void {
  for (const pod of pods.filter((one) => !controllerOf(one) && !hasEnded(one)))
    stderr.write(`Warning: pod ${printable(keyOf(pod))} has no controller, so nothing replaces it\n`);
}

/** The uid spares the Node of a machine that has joined under the same name meanwhile. */
async function deleteNode(client: Client, node: string, uid: string, context: CliContext): Promise<void> {
  const left = await waitFor(context, DELETION_MS, async () => {
    await client.delete(NODES, '', node, { preconditions: { uid } }).catch(unlessGone);
    return [];
  });
  if (left !== undefined) throw new CliError(`the Node was not deleted: waited in vain for ${left}`);
}

async function awaitRemains(
  { client, status, departure }: Omit<RemovalDeps, 'departure'> & { readonly departure: Departure | undefined },
  node: string,
  affected: readonly string[],
  timeoutMs: number,
  context: CliContext,
): Promise<void> {
  let warnings: readonly string[] = [];
  const left = await waitFor(context, timeoutMs, async () => {
    const cluster = await readCluster(client, node);
    warnings = [];
    // A new machine has taken the name, and with it what is left.
    if (cluster.nodes.some(({ metadata }) => metadata.name === node && !metadata.deletionTimestamp)) return [];
    if ((await status()).majority?.held === false) {
      warnings = ['the cluster has no majority yet, so volumes and StatefulSets cannot move. See `skein status`'];
      return [];
    }
    // The others are left to the garbage collector, which gives a machine that still runs the time to stop them.
    for (const { metadata } of (await podsOn(client, node)).filter(belongsToNode)) {
      const options = { gracePeriodSeconds: 0, preconditions: { uid: metadata.uid } };
      await client.delete(PODS, metadata.namespace, metadata.name, options).catch(unlessGone);
    }
    if (await departure?.acceptLosses(client, cluster, node)) return ['the copies to take over'];
    const remains = remainsOf(cluster, node, affected);
    warnings = remains.warnings;
    return remains.waits;
  });
  const late = left === undefined ? [] : [`the cluster still waits for ${left}. See \`skein status\``];
  for (const warning of [...warnings, ...late]) context.stderr.write(`Warning: ${printable(warning)}\n`);
}
