/** The plan that brings services to a translation, for `up`, `run` and `rollback`. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { Service } from '../../../api/types/core-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { ORIGIN_ANNOTATION, REPLACED_JOB_ANNOTATION } from '../../translate/names.js';
import { identityOf, objectsOf, type ServicePlan, type Translation } from '../../translate/translate.js';
import { difference } from '../../warnings.js';
import {
  containersOf,
  hasCompleted,
  hasFailed,
  hasFinished,
  isData,
  isOutdatedClaim,
  serviceOf,
  storageOf,
  type Changes,
} from './changes.js';
import { joining, openingWarnings } from '../observation/exposure.js';
import { exitedPods, isSuspended, restarting, resumption, stopOrder } from './lifecycle-plan.js';
import type { Observed } from '../observation/observe.js';
import { annotated } from './origins.js';
import { annotation, removal, type Operation, type Plan, type Step } from './plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import { isSameTemplate } from '../versions/versions.js';

export interface Update {
  readonly translation: Translation;
  readonly changes: Changes;
  /** The user has asked for `--no-isolate`. */
  readonly isOpened?: boolean;
  /** The services that get new containers although they have not changed, and the time that marks those. */
  readonly recreated?: { readonly services: readonly string[]; readonly time: string };
}

/**
 * Workloads that must be gone before `workload` starts: the same service under another kind or name, and whatever hands
 * a volume over to it, as a renamed database does.
 */
export function predecessorsOf(workload: KubeObject, { services }: Translation, candidates: readonly Stored[]) {
  const storage = storageOf(workload);
  return candidates.filter((other) => {
    if (!isWorkload(other) || hasFinished(other) || identityOf(other) === identityOf(workload)) return false;
    const next = services.find((one) => identityOf(one.workload) === identityOf(other))?.workload;
    const handedOver = storageOf(other).filter((one) => !storageOf(next).includes(one));
    // A service may join another's pod, or leave it.
    const namesOf = (one: KubeObject | undefined) => containersOf(one).map(({ name }) => name);
    const isMoving = namesOf(other).some((name) => namesOf(workload).includes(name) && !namesOf(next).includes(name));
    return serviceOf(other) === serviceOf(workload) || isMoving || handedOver.some((one) => storage.includes(one));
  });
}

const isBalancer = (one: KubeObject) => (one as Service).spec?.type === 'LoadBalancer';

/** The older Ingress would keep a name that has got a password or an allow list. */
const sharesHost = (...both: [KubeObject, KubeObject]) => {
  const [a = [], b = []] = both.map((one) => (one as Ingress).spec?.rules?.map(({ host }) => host) ?? []);
  return a.some((host) => b.includes(host));
};

const liveOf = (object: KubeObject, { existing }: Observed) =>
  existing.find((one) => identityOf(one) === identityOf(object));

function writing(object: KubeObject, { changes }: Update, observed: Observed): Operation[] {
  const change = changes.changed.get(identityOf(object));
  if (!change) {
    const origin = object.metadata.annotations?.[ORIGIN_ANNOTATION];
    return origin ? annotation(liveOf(object, observed) ?? object, ORIGIN_ANNOTATION, origin) : [];
  }
  const { live } = change;
  if (live && isClaim(object) && isOutdatedClaim(object, live)) return [{ type: 'renew-claim', object }];
  if (live && hasFailed(live)) return [...removal([live]), { type: 'apply', object, live: undefined }];
  return [{ type: 'apply', object, live }];
}

function stepOf(service: ServicePlan, late: readonly KubeObject[], update: Update, observed: Observed): Step {
  const { translation, changes, recreated } = update;
  const { name, workload } = service;
  const [live, isChanged] = [liveOf(workload, observed), changes.changed.has(identityOf(workload))];
  const wanted = new Map(translation.services.map((one) => [identityOf(one.workload), one.workload]));
  const affected = observed.existing.filter((one) => changes.obsolete.includes(one) || wanted.has(identityOf(one)));
  const predecessors = isChanged ? predecessorsOf(workload, translation, affected) : [];
  const operations = predecessors.flatMap((other): Operation[] => {
    const successor = wanted.get(identityOf(other));
    return [
      { type: 'say', text: `${name}: stopping ${identityOf(other)} first` },
      { type: 'remove', objects: [other] },
      ...(successor ? [{ type: 'reapply', object: successor } as const] : []),
    ];
  });
  operations.push(...late.flatMap((one) => writing(one, update, observed)));
  const job = predecessors.find((one) => one.kind === 'Job' && serviceOf(one) === serviceOf(workload));
  const object = job?.metadata.name ? annotated(workload, REPLACED_JOB_ANNOTATION, job.metadata.name) : workload;
  operations.push(...writing(object, update, observed));
  if (!live || hasFailed(live)) return { ...service, operations, start: live ? 'updated' : 'new' };
  if (isSuspended(live) && !hasFinished(live)) operations.push(resumption(live));
  else if (recreated?.services.includes(name) && isSameTemplate(live, workload))
    return { ...service, operations: [...operations, ...restarting(live, recreated.time)], start: 'restarted' };
  // As in Docker, `up` starts a service that has exited.
  else if (!isChanged) operations.push(...removal(exitedPods(workload, observed.machines.pods)));
  return { ...service, operations, start: 'updated' };
}

export function planUpdate(update: Update, observed: Observed): Plan {
  const { translation, changes } = update;
  const { services, claims, homes } = translation;
  const staying = observed.existing.filter(
    (one) => !changes.obsolete.includes(one) && !changes.changed.has(identityOf(one)),
  );
  const written = Array.from(changes.changed.values(), ({ wanted }) => wanted);
  // A published port may pass from one service to another, or from the Ingress to a proxy. A service that leaves keeps
  // its policy until it has stopped.
  const inTheWay = changes.obsolete.filter(
    (one) =>
      isBalancer(one) ||
      (one.kind === 'Ingress' && written.some((other) => isBalancer(other) || sharesHost(one, other))) ||
      (one.kind === 'NetworkPolicy' && services.some(({ workload }) => serviceOf(workload) === serviceOf(one))),
  );
  // Names must resolve before anything starts.
  const isEarly = (one: KubeObject) =>
    isClaim(one) || isData(one) || one.kind === 'NetworkPolicy' || !changes.changed.get(identityOf(one))?.live;
  const early = [...new Set([...objectsOf(translation), ...written])].filter((one) => !isWorkload(one) && isEarly(one));
  const steps = services.map((one) =>
    stepOf(
      one,
      one.objects.filter((object) => !isEarly(object)),
      update,
      observed,
    ),
  );
  const skipped = steps.filter(
    ({ workload, start }) => start === 'updated' && hasCompleted(liveOf(workload, observed) ?? workload),
  );
  return {
    before: [
      { type: 'record-homes', homes },
      ...joining(translation),
      { type: 'trim-extensions', objects: [...staying, ...written] },
      { type: 'remove', objects: inTheWay },
      ...early.flatMap((one) => writing(one, update, observed)),
    ],
    steps,
    after: [
      ...stopOrder(changes.obsolete.filter(isWorkload)),
      changes.obsolete.filter((one) => !isWorkload(one) && !inTheWay.includes(one)),
    ].flatMap(removal),
    claims,
    warnings: [
      ...(update.isOpened ? [] : openingWarnings(observed.existing, [...staying, ...written])),
      ...skipped.map(({ name }) =>
        difference(`${name} has not changed, so it is not run again; skein up ${name} runs it`),
      ),
    ],
  };
}
