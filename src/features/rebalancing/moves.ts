/** The writes of a move, and its Events. Each patch is conditional on the version of the pod that was judged. */
import type { Stored } from '../../api/object.js';
import { ApiError, isConflict, isNotFound } from '../../api/errors.js';
import { formatMove, MOVE, MOVE_ATTEMPTED, type MoveMark } from '../../api/skein/rebalancing.js';
import { PODS, REPLICASETS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import { rfc3339 } from '../../base/clock.js';
import type { Client } from '../../client/client.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import { REPLICA_SET_IDENTITY } from '../../client/identity.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { requireMajority } from '../../control/controllers/guarded-client.js';
import { podOf } from '../../control/controllers/replicaset/controller.js';
import type { WhatIf } from '../../control/scheduler/what-if.js';
import type { Move } from './plan.js';
import { firstMark, type Progress, type Step } from './progress.js';
import { tieOf } from './workloads.js';

export class Moves {
  private readonly events: EventRecorder;
  private readonly creator: Client;

  constructor(private readonly deps: Pick<SharedDeps, 'client' | 'clock' | 'majority' | 'events'>) {
    this.events = deps.events('rebalancer');
    this.creator = deps.client.actingAs?.(REPLICA_SET_IDENTITY) ?? deps.client;
  }

  /** Creates and returns the new pod. Returns undefined if a budget, a quota or admission is against the move. */
  async begin({ workload, pod: old, to }: Move, scheduler: Pick<WhatIf, 'fits'>): Promise<Pod | undefined> {
    const { clock, majority } = this.deps;
    const { deployment, replicaSet } = workload;
    const { metadata, spec = { containers: [] }, ...type } = podOf(REPLICASETS, replicaSet);
    const annotations = { ...metadata.annotations, [MOVE]: formatMove(firstMark(old, replicaSet, clock.nowMs())) };
    const pod: Pod = { ...type, metadata: { ...metadata, annotations }, spec: { ...spec, nodeName: to } };
    const what = `pod ${old.metadata.name} from ${old.spec?.nodeName} to ${to}`;
    const refusal = (await this.evictionRefusal(old)) ?? (await this.creationRefusal(pod, to, scheduler));
    if (refusal !== undefined) {
      this.events.event(deployment, 'Normal', 'RebalanceBlocked', `Not moving ${what}: ${refusal}`);
      return undefined;
    }
    await requireMajority(majority, `moving ${what}`);
    // This write comes first, so that the workload rests after any failure, even one that no rebalancer sees.
    await this.annotate(old, MOVE_ATTEMPTED, rfc3339(clock.nowMs()));
    const created = await this.creator.create(PODS, pod);
    this.events.event(deployment, 'Normal', 'Rebalancing', `Moving ${what}: created pod ${created.metadata.name}`);
    return created;
  }

  async take(step: Step, { pod, mark, workload }: Progress): Promise<void> {
    const { name, namespace, uid } = pod.metadata;
    const record = (type: 'Normal' | 'Warning', reason: string, message: string) =>
      this.events.event(workload?.deployment ?? pod, type, reason, message);
    const setPhase = (phase: MoveMark['phase']) => this.annotate(pod, MOVE, formatMove({ ...mark, phase }));
    const removing = `Removing the new pod ${name} from ${pod.spec?.nodeName}`;
    if ('retry' in step && step.retry) await this.annotate(step.retry, MOVE_ATTEMPTED, null);
    switch (step.type) {
      case 'wait':
        return;
      case 'finish': {
        if ((await this.evictionRefusal(step.old)) !== undefined) return;
        await requireMajority(this.deps.majority, `replacing pod ${step.old.metadata.name}`);
        await setPhase('ready');
        const old = `${step.old.metadata.name} on ${step.old.spec?.nodeName}`;
        return record('Normal', 'Rebalanced', `Pod ${name} on ${pod.spec?.nodeName} replaces pod ${old}`);
      }
      case 'abandon':
        await setPhase('abandoned');
        return record(step.retry ? 'Normal' : 'Warning', 'RebalanceAbandoned', `${removing}: ${step.reason}`);
      case 'delete':
        await this.deps.client.delete(PODS, namespace, name, { preconditions: { uid } });
        return record('Warning', 'RebalanceAbandoned', `${removing}: ${step.reason}`);
      case 'release':
        return this.annotate(pod, MOVE, null);
    }
  }

  /** A dry run of an eviction asks the pod's disruption budget exactly as a drain would. */
  private evictionRefusal({ metadata: { namespace, name } }: Stored<Pod>): Promise<string | undefined> {
    const eviction = {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { namespace, name },
      deleteOptions: { dryRun: ['All'] },
    };
    return this.deps.client
      .createSubresource(PODS, namespace, name, 'eviction', eviction)
      .then(() => undefined, refusalIn);
  }

  /** Admission may refuse the pod, or change it so that it no longer suits the node. */
  private creationRefusal(pod: Pod, to: string, scheduler: Pick<WhatIf, 'fits'>): Promise<string | undefined> {
    const judge = (admitted: Stored<Pod>) =>
      admitted.spec?.nodeName === to && scheduler.fits(admitted, to)
        ? tieOf(admitted.spec)
        : 'the new pod does not fit';
    return this.creator.create(PODS, pod, { dryRun: true }).then(judge, refusalIn);
  }

  private async annotate({ metadata }: Stored<Pod>, key: string, value: string | null): Promise<void> {
    const { namespace, name, uid, resourceVersion } = metadata;
    const patch = { metadata: { uid, resourceVersion, annotations: { [key]: value } } };
    await this.deps.client.patch(PODS, namespace, name, 'merge', patch);
  }
}

/** Returns the API's reason for a refusal. An error that only shows an outdated view is thrown again. */
function refusalIn(error: unknown): string {
  if (!(error instanceof ApiError) || isConflict(error) || isNotFound(error)) throw error;
  return error.message;
}
