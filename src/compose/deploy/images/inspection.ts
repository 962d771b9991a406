/**
 * Pulls a project's new images and reads their configuration before anything is stopped. A pod that never starts does
 * that on each machine where the service runs, so the namespace's pull secrets and the machines' own images count as
 * they do for the service.
 */
import {
  IMAGE_INSPECTED,
  INSPECT_IMAGE,
  parseImageReport,
  type ImageReport,
} from '../../../api/skein/image-settings.js';
import { isReady, NOT_ANSWERING, readyCondition } from '../../../api/readiness.js';
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import type { Container, Pod, PodSpec } from '../../../api/types/core-v1.js';
import { EAGERLY, poll } from '../../../base/poll.js';
import { safeSuffix } from '../../../base/random.js';
import { sameJson } from '../../../base/same-json.js';
import { present } from '../../translate/draft.js';
import { digestOf, pinnedName, type ImageWish } from '../../translate/images.js';
import { objectName, PROJECT_LABEL } from '../../translate/names.js';
import type { KnownImage } from '../../translate/options.js';
import type { Translation } from '../../translate/translate.js';
import { printable } from '../../../base/printable.js';
import { containersOf, serviceOf, templateOf } from '../plans/changes.js';
import { rejectionText } from '../operation/progress.js';
import { type ProjectClient } from '../project-client.js';
import { DeployError, PullError, type Environment } from '../environment.js';
import { isRefusedPull, loginAdvice, registryOf } from '../../../api/skein/registry-logins.js';

/** A pod that an interrupted `up` left behind ends after this. The next inspection then deletes it. */
const DEADLINE_SECONDS = 3_600;
/** How long the scheduler may refuse a pod. If it gets no machine, the service would get none either. */
const SCHEDULING_MS = 10_000;

export interface Inspection {
  readonly wish: ImageWish;
  readonly isPulled: boolean;
  readonly specs: readonly PodSpec[];
  /** The image of a running container. It is not announced, and a failure only leaves it unknown. */
  readonly isOptional?: boolean;
  /** The service has this image already. It is read by its digest, and not announced. */
  readonly isUnchanged?: boolean;
  /** No registry had the service's image, so the machine's own tag counts if the pull fails. */
  readonly mayBeLocal?: boolean;
  /** The service runs, and its file names no platform. An image for another CPU must not replace it. */
  readonly needsOwnPlatform?: boolean;
  /** Replaces one of `specs` when its machine no longer runs this service, which is how a lost machine shows. */
  readonly elsewhere?: { readonly service: string; readonly spec: PodSpec };
}

export const isInspection = ({ metadata }: Pod): boolean => metadata.annotations?.[INSPECT_IMAGE] !== undefined;

/** The pod of an import, which holds claims and has no deadline. */
export const isReceiver = (pod: Pod): boolean =>
  isInspection(pod) && pod.spec?.volumes?.some(({ persistentVolumeClaim }) => persistentVolumeClaim) === true;

export const hasExpired = (pod: Pod, nowMs: number) =>
  isInspection(pod) &&
  !isReceiver(pod) &&
  nowMs - Date.parse(pod.metadata.creationTimestamp ?? '') > DEADLINE_SECONDS * 1_000;

/** `own` is the service's container, and `fields` are those of its pod that matter here. */
export function inspectionSpec(
  image: string,
  imagePullPolicy: 'Always' | 'IfNotPresent' | 'Never',
  own: Container | undefined,
  fields: Partial<Record<keyof PodSpec, unknown>>,
): PodSpec {
  const { cpu, memory } = own?.resources?.limits ?? {};
  const container = {
    name: 'image',
    image,
    imagePullPolicy,
    // An upstream kubelet does not know the annotation, and must not run the image's program.
    command: ['/skein-never-runs'],
    // These fields satisfy the namespace's Pod Security level and quota.
    securityContext: own?.securityContext ?? {},
    resources: { limits: present({ cpu, memory }), requests: { cpu: '0', memory: '0' } },
  };
  return {
    containers: [container],
    restartPolicy: 'Never',
    activeDeadlineSeconds: DEADLINE_SECONDS,
    automountServiceAccountToken: false,
    enableServiceLinks: false,
    ...(present(fields) as Partial<PodSpec>),
  };
}

const nodesOf = (service: string, pods: readonly Pod[]) =>
  new Set(pods.filter((one) => serviceOf(one) === service && isReady(one)).map(({ spec }) => spec?.nodeName));

/** A pod that is only unhealthy says nothing about its machine. */
const isLost = (node: string | undefined, pods: readonly Pod[]) =>
  pods.some((one) => one.spec?.nodeName === node && readyCondition(one)?.reason === NOT_ANSWERING);

/** Whether the registry is asked what the tag names now. */
export const asksRegistry = ({ reference, pull }: ImageWish, pullsAll: boolean): boolean =>
  !reference.includes('@') &&
  (pull === 'always' || (pullsAll && pull !== 'never') || reference.startsWith(`${CLUSTER_REGISTRY}/`));

/** Plans inspections of the images that are new, or whose tags are to be resolved again. */
export function planInspections(
  { services }: Translation,
  known: ReadonlyMap<string, KnownImage>,
  pods: readonly Pod[],
  pullsAll: boolean,
): Inspection[] {
  return services.flatMap(({ workload, images }) => {
    const { spec: pod = { containers: [] } } = templateOf(workload) ?? {};
    const nodes = nodesOf(serviceOf(workload), pods);
    // A machine that forbids them rejects this pod as it would the service's.
    const { securityContext } = pod;
    const { sysctls } = securityContext ?? {};
    const hasNewSysctls =
      sysctls && !pods.some((one) => isReady(one) && sameJson(one.spec?.securityContext?.sysctls, sysctls));
    return images.flatMap((wish): Inspection[] => {
      const { service, reference, pull } = wish;
      const isPulled = asksRegistry(wish, pullsAll);
      const before = known.get(service);
      const isUnchanged = before?.reference === reference && !isPulled && !(pullsAll && !reference.includes('@'));
      if (isUnchanged && before.settings && !hasNewSysctls) return [];
      const own = containersOf(workload).find(({ name }) => name === objectName(service));
      const policy = isPulled ? 'Always' : pull === 'never' ? 'Never' : 'IfNotPresent';
      const image = isUnchanged ? pinnedName(before) : reference;
      const specAt = (place: object) => inspectionSpec(image, policy, own, { ...place, securityContext });
      const scheduled = specAt({ affinity: pod.affinity, nodeSelector: pod.nodeSelector });
      const specs = nodes.size > 0 ? Array.from(nodes, (nodeName) => specAt({ nodeName })) : [scheduled];
      const needsOwnPlatform = nodes.size > 0 && !pod.nodeSelector?.['kubernetes.io/arch'];
      const elsewhere = { service: serviceOf(workload), spec: scheduled };
      const mayBeLocal = isPulled && pull !== 'always' && before?.reference === reference && !before.id.includes('@');
      return [{ wish, isPulled, specs, isUnchanged, mayBeLocal, needsOwnPlatform, elsewhere }];
    });
  });
}

export type Outcome =
  | { readonly type: 'waiting' | 'unknown' }
  | { readonly type: 'unscheduled'; readonly refusal: string | undefined }
  | { readonly type: 'failed'; readonly text: string; readonly isUnpulled?: boolean }
  | { readonly type: 'read'; readonly report: ImageReport };

export function outcomeOf(pod: Pod): Outcome {
  const { phase, containerStatuses: [status] = [] } = pod.status ?? {};
  const { reason = '', message = '' } = status?.state?.waiting ?? {};
  const report = reason === IMAGE_INSPECTED ? parseImageReport(message) : undefined;
  if (report) return { type: 'read', report };
  if (/^(ErrImage|ImagePull|InvalidImageName)/.test(reason))
    return { type: 'failed', text: `${reason}: ${message}`, isUnpulled: reason !== 'InvalidImageName' };
  if (phase === 'Failed' && !status) return { type: 'failed', text: rejectionText(pod) };
  const wasRun = status?.state?.running ?? status?.state?.terminated;
  if (wasRun || /^(ImageInspected|CreateContainer|RunContainer)/.test(reason)) return { type: 'unknown' };
  const refusal = pod.status?.conditions?.find((one) => one.reason === 'Unschedulable')?.message;
  return pod.spec?.nodeName ? { type: 'waiting' } : { type: 'unscheduled', refusal };
}

/** An image that has not changed keeps its record, and so its pods. */
export function knownAfter(
  { wish, isUnchanged }: Inspection,
  report: ImageReport,
  before: KnownImage | undefined,
): KnownImage {
  const { reference } = wish;
  const id = isUnchanged && before?.isPinned ? before.id : report.id;
  const { settings } = report;
  return {
    reference,
    isPinned: !reference.includes('@') && digestOf(id) !== undefined,
    id,
    ...(settings && { settings }),
  };
}

/** Docker cannot say beforehand which images no registry has: its containerd store gives built ones digests too. */
export function pushAdvice(outcome: Outcome, reference: string, namespace: string): string {
  const isUnpulled = outcome.type === 'failed' && outcome.isUnpulled;
  if (!isUnpulled || reference.startsWith(`${CLUSTER_REGISTRY}/`)) return '';
  // Docker Hub refuses a name that it lacks too, which is what an image of the user's own Docker has.
  const login = isRefusedPull(outcome.text) ? `\n${printable(loginAdvice(reference, namespace))}` : '';
  if (login && registryOf(reference) !== 'docker.io') return login;
  return (
    login +
    '\nIf only your Docker has the image, give its service a build section, ' +
    `or run skein image push ${printable(reference)} -n ${namespace} and use the name that this prints.`
  );
}

/** Without its settings, the image's `VOLUME`s would get no claim. */
const unreadError = ({ service, reference }: ImageWish, why: string) =>
  new DeployError(
    `${printable(`${service}: ${reference} cannot be read, so its VOLUMEs would not be kept: ${why}`)}\nNothing was changed.`,
  );

/** Why an inspection that has ended gives no settings; undefined if it does. */
function failureOf({ wish, isUnchanged }: Inspection, outcome: Outcome, node: string | undefined, namespace: string) {
  const { service, reference } = wish;
  if (outcome.type === 'read' && outcome.report.settings) return undefined;
  if (outcome.type === 'read' || outcome.type === 'unknown')
    return unreadError(
      wish,
      `the node ${node} does not report them. Place the service on another with deploy.placement`,
    );
  if (outcome.type === 'unscheduled')
    return unreadError(wish, `no node takes it. Run this again when one can: ${outcome.refusal ?? 'timed out'}`);
  const text = outcome.type === 'failed' ? outcome.text : `timed out while ${reference} is being pulled`;
  const mayPass = outcome.type !== 'failed' || outcome.isUnpulled;
  const advice =
    isUnchanged && !isRefusedPull(text)
      ? '\nThat is the image that the service has had. To get the one that its tag names now, run skein up --pull.'
      : pushAdvice(outcome, reference, namespace);
  return new (mayPass ? PullError : DeployError)(`${service}: ${printable(text)}${advice}\nNothing was changed.`);
}

const withoutPull = (spec: PodSpec): PodSpec => ({
  ...spec,
  containers: spec.containers.map((one) => ({ ...one, imagePullPolicy: 'IfNotPresent' })),
});

const wrongPlatformText = ({ service, reference }: ImageWish, platform: string, node = '') =>
  printable(`${service}: ${reference} is for ${platform}, which ${node} cannot run`);

/** Resolves with what is known of the images then. Throws if one cannot be pulled or read. */
export async function inspectImages(
  client: ProjectClient,
  inspections: readonly Inspection[],
  before: ReadonlyMap<string, KnownImage>,
  timeoutMs: number,
  { clock, random, report }: Environment,
): Promise<Map<string, KnownImage>> {
  const known = new Map(before);
  if (inspections.length === 0) return known;
  const waiting = new Map<string, { inspection: Inspection; spec: PodSpec; sinceMs: number }>();
  // Other commands may be inspecting images at the same time.
  const own = new Set<string | undefined>();
  async function start(inspection: Inspection, spec: PodSpec): Promise<void> {
    const name = `${objectName(inspection.wish.service)}-pull-${safeSuffix(random, 5)}`;
    const labels = { [PROJECT_LABEL]: objectName(client.project) };
    const metadata = { name, namespace: client.namespace, labels, annotations: { [INSPECT_IMAGE]: 'true' } };
    own.add(name);
    if (await client.create({ apiVersion: 'v1', kind: 'Pod', metadata, spec }))
      waiting.set(name, { inspection, spec, sinceMs: clock.monotonicMs() });
    else if (!inspection.isOptional)
      throw unreadError(
        inspection.wish,
        `you need the right to create pods in ${client.namespace}, and room in its quota`,
      );
  }
  for (const pod of await client.pods()) if (hasExpired(pod, clock.nowMs())) await client.discard(pod);
  try {
    for (const inspection of inspections) {
      const { service, reference } = inspection.wish;
      if (!inspection.isOptional && !inspection.isUnchanged)
        report.progress(`${service}: pulling ${printable(reference.split('@', 1)[0] ?? '')}\n`);
      for (const spec of inspection.specs) await start(inspection, spec);
    }
    await poll(clock, EAGERLY, timeoutMs, async (isLate) => {
      if (waiting.size === 0) return true;
      const pods = await client.pods();
      const nowMs = clock.monotonicMs();
      // A pod that this loop starts is not among `pods`.
      for (const [name, { inspection, spec, sinceMs }] of Array.from(waiting)) {
        const [{ service }, node] = [inspection.wish, spec.nodeName];
        const pod = pods.find(({ metadata }) => metadata.name === name);
        const outcome: Outcome = pod
          ? outcomeOf(pod)
          : { type: 'failed', text: `the pod ${name} was deleted by somebody else` };
        const { elsewhere } = inspection;
        if (node && elsewhere && (!pod || outcome.type === 'waiting') && !nodesOf(elsewhere.service, pods).has(node)) {
          waiting.delete(name);
          await start(inspection, elsewhere.spec);
          continue;
        }
        if (inspection.mayBeLocal && outcome.type === 'failed' && outcome.isUnpulled) {
          waiting.delete(name);
          report.progress(`${service}: no registry gives the image, so the machine's own is used\n`);
          await start({ ...inspection, mayBeLocal: false }, withoutPull(spec));
          continue;
        }
        const isRefused = outcome.type === 'unscheduled' && outcome.refusal && nowMs - sinceMs >= SCHEDULING_MS;
        const isPending = outcome.type === 'waiting' || (outcome.type === 'unscheduled' && !isRefused);
        const isInVain = inspection.isOptional === true && isLost(node, pods);
        if (isPending && !isInVain && !isLate()) continue;
        const failure = failureOf(inspection, outcome, pod?.spec?.nodeName, client.namespace);
        if (failure && !inspection.isOptional) throw failure;
        // An image that already runs is only labeled wrongly.
        if (outcome.type === 'read' && outcome.report.wrongPlatform && outcome.report.id !== before.get(service)?.id) {
          const text = wrongPlatformText(inspection.wish, outcome.report.wrongPlatform, pod?.spec?.nodeName);
          if (inspection.needsOwnPlatform && !inspection.isOptional)
            throw new DeployError(
              `${text}. Use an image for that node, or set the service's platform to that of the nodes that can run it.\nNothing was changed.`,
            );
          report.warning(`Warning: ${text}\n`);
        }
        if (outcome.type === 'read') known.set(service, knownAfter(inspection, outcome.report, before.get(service)));
        waiting.delete(name);
      }
      return undefined;
    });
  } finally {
    for (const pod of await client.pods()) if (own.has(pod.metadata.name)) await client.discard(pod);
  }
  return known;
}
