/**
 * The place of the rules for workers. They are given once, to the write pipeline, from which the API takes the
 * authorizer too. Without them a worker may do nothing; it is never taken for an ordinary node.
 */
import { forbidden } from '../../api/errors.js';
import { workerOf } from '../../api/workers/nodes.js';
import { refuseWorkers, WORKERS_REFUSED, type CreateWorkerAuthorizer } from '../authz/cluster-authorizer.js';
import type { AdmissionAttributes, AdmissionPlugin } from './admission.js';

export interface WorkerGuards {
  readonly authorizer: CreateWorkerAuthorizer;
  readonly admission: AdmissionPlugin;
  /** Whether NodeRestriction leaves a write that it would refuse to `admission`. */
  takesOver(attributes: AdmissionAttributes): boolean;
}

export const NO_WORKERS: WorkerGuards = {
  authorizer: refuseWorkers,
  admission: {
    name: 'WorkerRestriction',
    handles: ({ user }) => workerOf(user) !== undefined,
    admit(attributes) {
      throw forbidden(attributes, attributes.name, WORKERS_REFUSED);
    },
  },
  takesOver: () => false,
};
