/** `update`: deploys the images that a project's tags name now. It needs no files, and is an `up` in all else. */
import type { KubeObject } from '../../../api/object.js';
import { printable } from '../../../base/printable.js';
import { recordedImages } from '../../translate/images.js';
import type { KnownImage } from '../../translate/options.js';
import type { ServicePlan } from '../../translate/translate.js';
import { DeployError, refuse } from '../environment.js';
import { observe, type Observed } from '../observation/observe.js';
import { check } from '../operation/execute.js';
import type { Work } from '../operation/order.js';
import { operate } from '../operation/submit.js';
import { changesText, planChanges, serviceOf } from '../plans/changes.js';
import { isHeld, isSuspended } from '../plans/lifecycle-plan.js';
import { translationOf } from '../plans/rollback-plan.js';
import { planUpdate } from '../plans/update-plan.js';
import type { Session } from '../session.js';
import { digestOfRecord } from '../versions/record-secrets.js';
import { hasWorked } from '../versions/version-entry.js';
import { isSameTemplate, readHistory, versionIn } from '../versions/versions.js';
import { inspectImages, planInspections } from './inspection.js';
import { changedSettings, withImages, withWishes } from './update-plan.js';

export interface UpdateRequest {
  /** None means all. */
  readonly services: readonly string[];
  /** The images are pulled, but not deployed. */
  readonly dryRun?: true;
  readonly discardContainerData?: true;
  /** The digests of the versions that it may deploy. The project's users can write its history. */
  readonly vouched?: readonly string[];
}

const replicasOf = ({ spec }: KubeObject) => (spec as { replicas?: number }).replicas;
const digestIn = (image: KnownImage | undefined) => image?.id.split('@').at(-1);

/** Leaves out what is stopped, and keeps a number of replicas that was set by hand. */
function running({ report }: Session, services: readonly ServicePlan[], { existing }: Observed): ServicePlan[] {
  return services.flatMap((one) => {
    const live = existing.find((other) => isSameTemplate(other, one.workload));
    if (!live)
      throw new DeployError(
        printable(`${one.name} does not run the last version that worked; run skein up or skein rollback first`),
      );
    const replicas = replicasOf(live);
    if (!isSuspended(live) && !isHeld(live) && replicas !== 0)
      return {
        ...one,
        workload: { ...one.workload, spec: { ...(one.workload.spec as object), ...(replicas && { replicas }) } },
      };
    report.progress(`${printable(one.name)}: is stopped, and keeps its image\n`);
    return [];
  });
}

async function plan(session: Session, request: UpdateRequest): Promise<Work | undefined> {
  const { client, report, timeoutMs } = session;
  const [before, history] = await Promise.all([observe(client), readHistory(client)]);
  const entry = history.find(hasWorked);
  if (!entry)
    throw new DeployError(
      `no version of the project ${printable(client.project)} is recorded in the namespace ${client.namespace}; run skein up`,
    );
  if (request.vouched && !request.vouched.includes(digestOfRecord(entry)))
    throw new DeployError('the recorded version is not the one that was deployed; run skein up');
  const whole = translationOf(versionIn(entry, client.project));
  const known = recordedImages(whole.services.map(({ workload }) => workload));
  refuse(request.services.filter((name) => !known.has(name)).map((name) => `no such service: ${name}`));
  const wished = withWishes(whole.services, request.services).filter(({ images }) => images.length > 0);
  for (const name of request.services.filter(
    (one) => !wished.some(({ images }) => images.some(({ service }) => service === one)),
  ))
    report.progress(`${printable(name)}: its image is not pulled by a tag\n`);
  const chosen = running(session, wished, before);
  const inspections = planInspections({ ...whole, services: chosen }, known, before.machines.pods, true);
  const found = await inspectImages(client, inspections, known, timeoutMs, session);
  const moved = new Map([...found].filter(([service, image]) => digestIn(image) !== digestIn(known.get(service))));
  refuse(
    [...moved].flatMap(([service, image]) => {
      const changed = changedSettings(known.get(service) ?? image, image).join(' and ');
      return changed
        ? `${service}: the new image has another ${changed}, which needs the project's files; run skein up --pull`
        : [];
    }),
  );
  const updated = chosen.filter(({ images }) => images.some(({ service }) => moved.has(service)));
  if (updated.length === 0) {
    report.progress('No image has changed.\n');
    return undefined;
  }
  const services = updated.map((one) => ({ ...one, workload: withImages(one.workload, moved) }));
  const steps = services.map((one) => ({
    ...one,
    dependencies: one.dependencies.filter(({ service }) => services.some(({ name }) => name === service)),
  }));
  // Pulls take minutes, in which pods move.
  const observed = await observe(client);
  const translation = { ...whole, services: steps };
  const disabled = new Set(observed.existing.map(serviceOf));
  for (const { workload, objects } of services)
    for (const one of [workload, ...objects]) disabled.delete(serviceOf(one));
  const changes = await planChanges(client, translation, observed.existing, { disabled, scratch: client.namespace });
  const planned = planUpdate({ translation, changes }, observed);
  await check(session, planned, observed, { ...request, command: 'update' }, request.dryRun);
  report.progress(changesText(changes, observed.existing));
  const after = [...planned.after, { type: 'say', text: `Project ${client.project} is updated.` } as const];
  return {
    type: 'deploy',
    plan: { ...planned, after },
    observed,
    undo: 'if-safe',
    services,
    rewritten: [],
    commit: entry.commit,
  };
}

export async function update(session: Session, request: UpdateRequest): Promise<void> {
  if (request.dryRun) await plan(session, request);
  else await operate(session, 'up', () => plan(session, request));
}
