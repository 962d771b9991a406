/**
 * What the controllers of BackupSchedules and BackupRestores share: each step works on one cluster-scoped object, and
 * may take hours.
 */
import { BackupError } from '../../../api/backups/resources.js';
import { isNotFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Informer } from '../../../client/informer.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import type { BackupActions } from './actions.js';

export interface BackupControllerDeps extends ControllerEnvironment {
  readonly events: EventRecorder;
  readonly actions: BackupActions;
}

export interface ObjectControllerOptions<T extends KubeObject> {
  readonly name: string;
  readonly resource: ResourceRef<T>;
  readonly informer: Informer<T>;
  /** Whether a change of an object starts a step at once. Its creation always does. */
  readonly followsChanges: boolean;
  /** `signal` is aborted when the controller stops, and when the object's deletion begins or ends. */
  readonly step: (object: Stored<T>, signal: AbortSignal) => Promise<ReconcileResult | void>;
}

export function objectController<T extends KubeObject>(
  deps: ControllerEnvironment,
  { name, resource, informer, followsChanges, step }: ObjectControllerOptions<T>,
): Controller {
  const controller = new Controller(deps, { name, workers: 4, waitFor: [informer], reconcile });
  /** By uid. */
  const stepping = new Map<string | undefined, AbortController>();
  const interrupt = (uid: string) => stepping.get(uid)?.abort(new BackupError(`the ${resource.kind} was deleted`));
  informer.addHandler({
    onUpsert({ metadata }, previous) {
      const isDeleted = metadata.deletionTimestamp !== undefined && !previous?.metadata.deletionTimestamp;
      if (isDeleted) interrupt(metadata.uid);
      if (followsChanges || isDeleted || previous?.metadata.uid !== metadata.uid) controller.queue.add(metadata.name);
    },
    onDelete: ({ metadata }) => interrupt(metadata.uid),
  });

  async function reconcile(key: string, stopped: AbortSignal): Promise<ReconcileResult | void> {
    const deleted = new AbortController();
    let uid: string | undefined;
    try {
      // The informer's copy is not used: it may lack the status that the last step wrote.
      const object = await deps.client.get<T>(resource, '', key);
      uid = object.metadata.uid;
      stepping.set(uid, deleted);
      return await step(object, AbortSignal.any([stopped, deleted.signal]));
    } catch (error) {
      if (!isNotFound(error) && !deleted.signal.aborted) throw error;
    } finally {
      stepping.delete(uid);
    }
  }

  return controller;
}
