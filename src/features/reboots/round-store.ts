/** How the coordinator and the routes reach the round and the machines. */
import { ApiError, type Status } from '../../api/errors.js';
import { errorText } from '../../base/log.js';
import { uuid, type Random } from '../../base/random.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import type { Replica } from '../../store/replication/replica.js';
import type { ClusterStateDeps, ReplicaView } from './cluster-state.js';
import { roundWrite, type Round } from './record.js';
import type { MachineState } from './round.js';

export interface RoundDeps extends ClusterStateDeps {
  readonly random: Random;
  readonly replica: ReplicaView & Pick<Replica, 'barrier' | 'write'>;
  readonly calls: NodeCalls;
}

/** Throws a conflict if the round is no longer `before`, and 503 without a majority. */
export async function swapRound({ replica, random }: RoundDeps, before: Round | undefined, after: Round) {
  const { code, body } = await replica.write(uuid(random), roundWrite(before, after));
  if (code >= 300) throw ApiError.fromStatus(body as Partial<Status>);
}

export interface Answer {
  readonly state?: MachineState;
  /** Why the machine cannot be rebooted. */
  readonly problem?: string;
}

export async function askMachine({ calls }: RoundDeps, node: string, signal?: AbortSignal): Promise<Answer> {
  try {
    const state = await calls.call(node, 'reboot.state', {}, { signal });
    return { state, ...(state.refusal === undefined ? {} : { problem: state.refusal.slice(0, 500) }) };
  } catch (error) {
    return { problem: `its agent does not answer (${errorText(error)})` };
  }
}
