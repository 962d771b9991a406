/** Which kind of workload runs a service's pods, and how they are replaced. */
import { WORKLOAD_MARKS } from '../../api/previous-release.js';
import { MAX_RESTARTS, RESTART } from '../../api/skein/docker-annotations.js';
import { qualifiedName } from '../../api/names.js';
import type { KubeObject } from '../../api/object.js';
import { patientTolerations } from '../../api/placement/lost-nodes.js';
import type { PodSpec } from '../../api/types/core-v1.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { isShownLabel } from './hidden-values.js';
import { imageRecord } from './images.js';
import { IMAGES_ANNOTATION, shortHash, VERSION_ANNOTATION } from './names.js';
import { templateOf } from '../../api/pod-template.js';
import { cronJobOf } from './scheduled-jobs.js';
import { updateNote } from './updates.js';

export interface Workload {
  readonly object: KubeObject;
  /** Two of its pods can exist at once. */
  readonly overlaps: boolean;
  /** Docker would leave it stopped after an exit with 0. */
  readonly mayFinish: boolean;
  /** A Job that `up` waits for, however long it runs. */
  readonly mustFinish: boolean;
}

/** How long a new pod must stay up before an old one is stopped. */
export const STEADY_SECONDS = 2;

/** Docker's labels hold any text, so those that are shown become annotations. */
function annotationsOf(draft: Draft, ...fields: Field[]): Record<string, string> {
  const annotations = new Map<string, string>();
  for (const [key, value] of fields.flatMap((field) => field.entries())) {
    const text = value.text() ?? '';
    if (!isShownLabel(draft, key)) continue;
    if (qualifiedName(key.toLowerCase()).length === 0) annotations.set(key, text);
    else if (!key.startsWith('traefik.')) value.warn('it is left out: the key is not valid in Kubernetes');
  }
  return Object.fromEntries(annotations);
}

function mustStopFirst(draft: Draft): boolean {
  const { order } = draft.run;
  if (order !== 'start-first') return order === 'stop-first' || draft.isExclusive;
  const paths = [draft, ...draft.guests].flatMap(({ unnamedPaths }) => unnamedPaths);
  if (paths.length === 0) return false;
  const field = draft.service.get('deploy').get('update_config').get('order');
  field.warn(`the old pod stops first, because both pods would write to the same ${paths.join(', ')}`);
  return true;
}

/**
 * Without a port or a health check, nothing says when a new pod can take over, so an overlap gains nothing. Such a
 * service is often a scheduler or a bot, which would do its work twice.
 */
const isSingleton = (draft: Draft) =>
  draft.run.order === undefined &&
  draft.run.replicas <= 1 &&
  [draft, ...draft.guests].every(({ run, container }) => !run.isServer && !container.startupProbe);

/**
 * A server without a restart policy is better off restarted, whereas a script would repeat its effects. The ports of
 * an image say nothing about another command, such as a migration.
 */
export function isRestartedAnyway({ run, image, container, guests }: Draft): boolean {
  const isOwnProgram = !container.command && !container.args;
  const isServer = run.isServer || (isOwnProgram && Boolean(image?.settings?.ExposedPorts.length));
  return run.when === undefined && !run.isJob && (isServer || guests.length > 0);
}

function withoutPreference({ affinity, ...pod }: PodSpec): PodSpec {
  const required = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  if (!required) return pod;
  return { ...pod, affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: required } } };
}

/**
 * A preference for a machine is never the only reason to replace a pod. A user who may not list the nodes has none to
 * give until the first pod runs.
 */
function podTemplate(
  { pod, labels, podLabels, context }: Pick<Draft, 'pod' | 'labels' | 'podLabels' | 'context'>,
  annotations: Record<string, string>,
) {
  const versionOf = (spec: PodSpec) => shortHash([annotations, spec, ...Object.keys(podLabels).sort()]);
  const plain = withoutPreference(pod);
  const plainVersion = versionOf(plain);
  const isDeployed = context.options.existing?.some(
    (one) => templateOf(one)?.metadata?.annotations?.[VERSION_ANNOTATION] === plainVersion,
  );
  const spec = isDeployed ? plain : pod;
  const version = { [VERSION_ANNOTATION]: versionOf(spec) };
  return { metadata: { labels: { ...labels, ...podLabels }, annotations: { ...annotations, ...version } }, spec };
}

/** Scaling a single pod up is no reason to replace it, so it keeps its tolerations until it changes. */
function scaledTemplate(draft: Draft, annotations: Record<string, string>) {
  const { pod, labels, podLabels, context, run } = draft;
  if (run.replicas > 1 && !pod.tolerations) {
    const single = { pod: { ...pod, tolerations: patientTolerations() }, labels, podLabels, context };
    const template = podTemplate(single, annotations);
    const version = template.metadata.annotations[VERSION_ANNOTATION];
    const isDeployed = (one: KubeObject) => templateOf(one)?.metadata?.annotations?.[VERSION_ANNOTATION] === version;
    if (context.options.existing?.some(isDeployed)) return template;
  }
  return podTemplate(draft, annotations);
}

export function workloadOf(draft: Draft): Workload {
  const { service, labels, name } = draft;
  const { mode, replicas, when, attempts, isJob, mustFinish } = draft.run;
  const deploy = service.get('deploy');
  const members = [draft, ...draft.guests];
  const written = members.flatMap((one) => [one.service.get('labels'), one.service.get('annotations')]);
  const mayFinish = members.length === 1 && (when === undefined || when === 'no' || when === 'on-failure');
  const policy = when ?? (isRestartedAnyway(draft) ? undefined : 'no');
  if (mayFinish && !isJob && policy !== undefined) draft.podAnnotations[RESTART] = 'on-failure';
  const maxRestarts = policy === 'no' ? 0 : attempts;
  const isLimited = mayFinish && policy !== undefined && maxRestarts !== undefined;
  if (isLimited && !isJob) draft.podAnnotations[MAX_RESTARTS] = String(maxRestarts);
  const stopsFirst = !isJob && mustStopFirst(draft);
  // Nothing fences such a pod, so it goes on working on a machine that is only cut off.
  if (!isJob && mode !== 'global' && !stopsFirst && isSingleton(draft)) draft.pod.tolerations = patientTolerations();
  const template = scaledTemplate(draft, { ...annotationsOf(draft, ...written), ...draft.podAnnotations });
  const records = members.flatMap(({ key, image }) => (image ? [[key, imageRecord(image)] as const] : []));
  const images = { [IMAGES_ANNOTATION]: JSON.stringify(Object.fromEntries(records)) };
  const notes = {
    ...annotationsOf(draft, ...members.map((one) => one.service.get('deploy').get('labels'))),
    ...images,
    ...updateNote(members),
    ...WORKLOAD_MARKS,
  };
  if (isJob) {
    template.spec.restartPolicy = 'Never';
    const isRetried = draft.run.schedule ? when === 'on-failure' : when !== undefined && when !== 'no';
    const backoffLimit = isRetried ? (attempts ?? 6) : 0;
    // A pod that is evicted, as when its machine is lost, has not failed.
    const podFailurePolicy = {
      rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }],
    };
    const spec = { completions: replicas, parallelism: replicas, backoffLimit, podFailurePolicy, template };
    if (draft.run.schedule) {
      const object = cronJobOf(draft, { name, job: draft.key, schedule: draft.run.schedule, spec, notes });
      return { object, overlaps: false, mayFinish: true, mustFinish: false };
    }
    // A Job cannot change, so each version has its own name and runs once.
    const object = {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: draft.metadata(`${name}-${shortHash(spec)}`, notes),
      spec,
    };
    return { object, overlaps: replicas > 1, mayFinish: true, mustFinish };
  }
  if (maxRestarts !== undefined && !isLimited) {
    (service.has('restart') ? service.get('restart') : deploy.get('restart_policy')).warn(
      'the service is restarted whenever it fails',
    );
  }
  const update = deploy.get('update_config');
  const atOnce = (update.get('parallelism').integer() ?? 1) || '100%';
  if ((update.get('failure_action').choice('rollback', 'pause', 'continue') ?? 'rollback') !== 'rollback') {
    update.get('failure_action').warn('has no effect: a failed update is rolled back unless --no-rollback is given');
  }
  const common = {
    selector: { matchLabels: { ...labels } },
    minReadySeconds: Math.max(update.get('monitor').seconds() ?? STEADY_SECONDS, update.get('delay').seconds() ?? 0),
    // Earlier revisions name ConfigMaps and Secrets that have been pruned.
    revisionHistoryLimit: 0,
    template,
  };
  const rollingUpdate =
    stopsFirst || isSingleton(draft)
      ? { maxSurge: 0, maxUnavailable: atOnce }
      : { maxSurge: atOnce, maxUnavailable: 0 };
  // Unlike a StatefulSet without a replicated volume, a Deployment leaves a machine that has died.
  const strategy = isSingleton(draft) ? { type: 'Recreate' } : { type: 'RollingUpdate', rollingUpdate };
  // A Deployment replaces a deleted pod while that is still stopping; only a StatefulSet waits until it is gone.
  const [kind, spec] =
    mode === 'global'
      ? ['DaemonSet', { updateStrategy: { type: 'RollingUpdate', rollingUpdate } }]
      : stopsFirst
        ? ['StatefulSet', { replicas, serviceName: name, podManagementPolicy: 'Parallel' }]
        : ['Deployment', { replicas, strategy }];
  return {
    object: { apiVersion: 'apps/v1', kind, metadata: draft.metadata(name, notes), spec: { ...spec, ...common } },
    overlaps: kind !== 'StatefulSet' || replicas > 1,
    mayFinish: mayFinish && kind !== 'DaemonSet',
    mustFinish: false,
  };
}
