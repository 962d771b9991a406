/** What an administrator asks of any peer: to start a round, to show it, and to cancel it. */
import type { Stored } from '../../api/object.js';
import { ApiError, badRequest, isConflict, notFound } from '../../api/errors.js';
import { isUpstreamKubelet } from '../../api/skein/node-kinds.js';
import { isReady } from '../../api/readiness.js';
import { requiresReboot, type RebootRequest, type RebootStatus } from '../../api/skein/reboots.js';
import { NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import { rfc3339 } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { uuid } from '../../base/random.js';
import { sameJson } from '../../base/same-json.js';
import { majorityState } from '../../cluster/majority-state.js';
import { nameOf, nodeNamed, readClusterState, type ClusterState } from './cluster-state.js';
import { isActive, readRound, type Round, type Target } from './record.js';
import { automaticPause, failuresOf, isDue } from './required.js';
import { askMachine, swapRound, type Answer, type RoundDeps } from './round-store.js';
import { beginRound, cancelRound, named, obstaclesOf } from './round.js';
import { checkDrain } from './drain-check.js';

/** A cancellation races with the round's progress. */
const CANCEL_TRIES = 5;

const refusal = (message: string) => new ApiError(409, 'Conflict', message);
const listed = (lines: readonly string[]) => lines.map((line) => `\n  ${line}`).join('');

function parseRequest(body: Buffer): RebootRequest {
  let value: unknown;
  try {
    value = JSON.parse(body.toString());
  } catch (cause) {
    throw badRequest('the body is not JSON', cause);
  }
  if (!isRecord(value)) throw badRequest('the body must be an object');
  const { nodes, allowDowntime = false, dryRun = false, ...rest } = value;
  // A misspelt `nodes` would mean all nodes.
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) throw badRequest(`unknown field ${JSON.stringify(unknown.slice(0, 100))}`);
  if (typeof allowDowntime !== 'boolean' || typeof dryRun !== 'boolean')
    throw badRequest('allowDowntime and dryRun must be true or false');
  if (nodes === undefined) return { allowDowntime, dryRun };
  if (!Array.isArray(nodes) || nodes.length === 0 || !nodes.every((name) => typeof name === 'string'))
    throw badRequest('nodes must be a list of at least one name');
  return { nodes: [...new Set(nodes)], allowDowntime, dryRun };
}

/** Workers go first and the sequencer last, so that its role moves only once. */
function orderOf({ replica }: RoundDeps, { nodes, peers }: ClusterState): Stored<Node>[] {
  const sequencer = replica.registry?.peers.find(({ id }) => id === replica.view?.epoch.leader)?.name;
  const rank = (name: string) => Number(peers.some((peer) => peer.name === name)) + Number(name === sequencer);
  return nodes.toSorted((a, b) => rank(nameOf(a)) - rank(nameOf(b)) || (nameOf(a) < nameOf(b) ? -1 : 1));
}

function chosenNode(cluster: ClusterState, name: string): Stored<Node> {
  const node = nodeNamed(cluster, name);
  if (node) return node;
  if (cluster.peers.some((peer) => peer.name === name && peer.isWitness))
    throw refusal(`${name} is a witness: reboot it by hand while all other peers are up`);
  throw notFound(NODES, name);
}

function answerOf(deps: RoundDeps, node: Stored<Node>): Promise<Answer> {
  if (isUpstreamKubelet(node.metadata.labels)) return Promise.resolve({ problem: 'it runs no skein agent' });
  return isReady(node) ? askMachine(deps, nameOf(node)) : Promise.resolve({ problem: 'it is not ready' });
}

async function chooseTargets(deps: RoundDeps, cluster: ClusterState, names: RebootRequest['nodes']) {
  const chosen = names?.map((name) => chosenNode(cluster, name)) ?? orderOf(deps, cluster);
  const answers = new Map(await Promise.all(chosen.map(async (node) => [node, await answerOf(deps, node)] as const)));
  const queue: Target[] = [];
  const skipped: string[] = [];
  for (const node of chosen) {
    const { state, problem } = answers.get(node) ?? {};
    if (state && problem === undefined) queue.push({ node: nameOf(node), boot: state.boot });
    else skipped.push(`${nameOf(node)}: ${problem}`);
  }
  if (queue.length === 0 || (names && skipped.length > 0))
    throw refusal(`these machines cannot be rebooted:${listed(named(skipped))}`);
  const witnesses = names ? [] : cluster.peers.filter(({ isWitness }) => isWitness);
  return { queue, skipped: [...skipped, ...witnesses.map(({ name }) => `${name}: it is a witness`)] };
}

/** Returns what keeps a machine that needs a reboot from getting it, if no round is in progress. */
function delaysOf(last: Round | undefined, cluster: ClusterState, node: Stored<Node>): string[] {
  const pause = automaticPause(last, cluster);
  return [
    ...(isDue(node) ? [] : ['its window']),
    ...(pause === undefined ? [] : [`an administrator, because ${pause}`]),
    ...named(obstaclesOf(checkDrain(cluster, nameOf(node)), false, true)),
  ];
}

function statusOf(round: Round | undefined, cluster: ClusterState, hasMajority = true): RebootStatus {
  const failures = failuresOf(round, cluster.nodes);
  const required = isActive(round) ? [] : cluster.nodes.filter(requiresReboot);
  const common = {
    failures,
    required: required.map((node) => ({ node: nameOf(node), waitingFor: delaysOf(round, cluster, node) })),
  };
  if (!round) return common;
  const { id, automatic, rebooted, phase } = round;
  const queue = round.queue.map(({ node }) => node);
  const progress =
    phase === 'done' || phase === 'failed' || phase === 'cancelled'
      ? { outcome: phase, pending: queue, waitingFor: [] }
      : {
          current: { node: queue[0] ?? '', phase },
          pending: round.isCancelled ? [] : queue.slice(1),
          waitingFor: hasMajority ? round.waitingFor : [...round.waitingFor, 'a majority of the peers'],
        };
  return { ...common, round: { id, started: rfc3339(round.startedMs), automatic, rebooted, ...progress } };
}

export async function rebootStatus(deps: RoundDeps): Promise<RebootStatus> {
  const { replica } = deps;
  // Without a sequencer, this peer's own state has to suffice.
  await replica.barrier().catch(() => undefined);
  const { held } = majorityState(replica.registry, replica.view?.voters ?? []);
  return statusOf(readRound(replica), readClusterState(deps), held);
}

export async function requestReboots(deps: RoundDeps, body: Buffer): Promise<RebootStatus> {
  const { replica, random } = deps;
  const { nodes, allowDowntime = false, dryRun } = parseRequest(body);
  await replica.barrier();
  const last = readRound(replica);
  if (isActive(last))
    throw refusal('a round of reboots is in progress: see `skein reboot --status`, or end it with --cancel');
  const cluster = readClusterState(deps);
  const { queue, skipped } = await chooseTargets(deps, cluster, nodes);
  const downtime = named(queue.flatMap(({ node }) => checkDrain(cluster, node).downtime));
  if (downtime.length > 0 && !allowDowntime)
    throw refusal(`this would cause downtime:${listed(downtime)}\nAdd --allow-downtime to accept it`);
  const round = beginRound(last, { id: uuid(random), automatic: false, allowDowntime, queue }, cluster);
  if (!dryRun) await swapRound(deps, last, round);
  return { ...statusOf(round, cluster), skipped, downtime };
}

export async function cancelReboots(deps: RoundDeps): Promise<RebootStatus> {
  const { replica, clock } = deps;
  for (let tries = 1; ; tries++) {
    await replica.barrier();
    const round = readRound(replica);
    const cancelled = round && cancelRound(round, clock.nowMs());
    try {
      if (cancelled && !sameJson(cancelled, round)) await swapRound(deps, round, cancelled);
      return statusOf(cancelled, readClusterState(deps));
    } catch (error) {
      if (!isConflict(error) || tries === CANCEL_TRIES) throw error;
    }
  }
}
