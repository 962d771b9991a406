/** `deploy` and `restart`: which kind of workload runs a service's pods, how many, where, and how they are replaced. */
import { qualifiedName } from '../../api/names.js';
import type { KubeObject } from '../../api/object.js';
import type { NodeSelectorRequirement } from '../../api/types/core-v1.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { shortHash, VERSION_ANNOTATION } from './names.js';

export interface Role {
  /** Another service waits for it to complete. */
  readonly isAwaited: boolean;
  /** It declares a port or a health check. */
  readonly isServer: boolean;
}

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
const STEADY_SECONDS = 2;

const NODE_LABELS: ReadonlyMap<string, string> = new Map([
  ['node.hostname', 'kubernetes.io/hostname'],
  ['node.platform.os', 'kubernetes.io/os'],
  ['node.platform.arch', 'kubernetes.io/arch'],
]);
const ARCHITECTURES: ReadonlyMap<string, string> = new Map([
  ['x86_64', 'amd64'],
  ['aarch64', 'arm64'],
]);

function constraintOf(item: Field): NodeSelectorRequirement[] {
  const text = item.required();
  const [attribute = '', value] = text.split(/[!=]=/).map((part) => part.trim());
  if (attribute === 'node.role') {
    item.warn('has no effect: there are no managers');
    return [];
  }
  const key = attribute.startsWith('node.labels.')
    ? attribute.slice('node.labels.'.length)
    : NODE_LABELS.get(attribute);
  if (key === undefined || value === undefined) throw item.error(`${quote(text)} cannot be translated`);
  const wanted = attribute === 'node.platform.arch' ? (ARCHITECTURES.get(value) ?? value) : value;
  return [{ key, operator: text.includes('!=') ? 'NotIn' : 'In', values: [wanted] }];
}

function addPlacement({ service, pod }: Draft): void {
  const matchExpressions = service.get('deploy').get('placement').get('constraints').items().flatMap(constraintOf);
  if (matchExpressions.length > 0) {
    pod.affinity = {
      nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions }] } },
    };
  }
  const [os, architecture] = service.get('platform').text()?.split('/') ?? [];
  if (os === 'linux' && architecture)
    pod.nodeSelector = { 'kubernetes.io/arch': ARCHITECTURES.get(architecture) ?? architecture };
}

/** Docker's labels hold any text, so they become annotations. */
function annotationsOf(...fields: Field[]): Record<string, string> {
  const annotations = new Map<string, string>();
  for (const [key, value] of fields.flatMap((field) => field.entries())) {
    if (qualifiedName(key.toLowerCase()).length === 0) annotations.set(key, value.text() ?? '');
    else value.warn('it is left out: the key is not valid in Kubernetes');
  }
  return Object.fromEntries(annotations);
}

function restartOf(service: Field): { when: string | undefined; attempts: number | undefined } {
  const policy = service.get('deploy').get('restart_policy');
  const condition = policy.get('condition').choice('none', 'on-failure', 'any');
  const written = service.get('restart').text();
  const [, when, count] = /^(no|false|always|unless-stopped|on-failure)(?::(\d{1,9}))?$/.exec(written ?? '') ?? [];
  if (written !== undefined && when === undefined)
    throw service.get('restart').error(`${quote(written)} is not a restart policy`);
  const chosen = condition ?? when;
  return {
    when: chosen === 'none' || chosen === 'false' ? 'no' : chosen,
    attempts: policy.get('max_attempts').integer() ?? (count === undefined ? undefined : Number(count)),
  };
}

export function workloadOf(draft: Draft, { isAwaited, isServer }: Role): Workload {
  const { service, pod, labels, name } = draft;
  const deploy = service.get('deploy');
  addPlacement(draft);
  const mode = deploy.get('mode').choice('replicated', 'global', 'replicated-job');
  const replicas =
    [deploy.get('replicas').integer(), service.get('scale').integer()].find((count) => count !== undefined) ?? 1;
  const { when, attempts } = restartOf(service);
  const annotations = { ...annotationsOf(service.get('labels'), service.get('annotations')), ...draft.podAnnotations };
  const version = { [VERSION_ANNOTATION]: shortHash([annotations, pod]) };
  const template = { metadata: { labels: { ...labels }, annotations: { ...annotations, ...version } }, spec: pod };
  const notes = annotationsOf(deploy.get('labels'));
  const mustFinish = isAwaited || mode === 'replicated-job';
  if (mustFinish || (when === 'no' && !isServer && mode !== 'global')) {
    pod.restartPolicy = 'Never';
    const backoffLimit = when === undefined || when === 'no' ? 0 : (attempts ?? 6);
    // A pod that is evicted, as when its machine is lost, has not failed.
    const podFailurePolicy = {
      rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }],
    };
    const spec = { completions: replicas, parallelism: replicas, backoffLimit, podFailurePolicy, template };
    // A Job cannot change, so each version has its own name and runs once.
    const object = {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: draft.metadata(`${name}-${shortHash(spec)}`, notes),
      spec,
    };
    return { object, overlaps: replicas > 1, mayFinish: true, mustFinish };
  }
  if (when === 'no' || attempts !== undefined) {
    (service.has('restart') ? service.get('restart') : deploy.get('restart_policy')).warn(
      'the service is restarted whenever it fails',
    );
  }
  const update = deploy.get('update_config');
  const order = update.get('order').choice('start-first', 'stop-first');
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
  const stopsFirst = order === undefined ? draft.isExclusive : order === 'stop-first';
  const rollingUpdate = stopsFirst ? { maxSurge: 0, maxUnavailable: atOnce } : { maxSurge: atOnce, maxUnavailable: 0 };
  // A Deployment replaces a deleted pod while that is still stopping; only a StatefulSet waits until it is gone.
  const [kind, spec] =
    mode === 'global'
      ? ['DaemonSet', { updateStrategy: { type: 'RollingUpdate', rollingUpdate } }]
      : stopsFirst
        ? ['StatefulSet', { replicas, serviceName: name, podManagementPolicy: 'Parallel' }]
        : ['Deployment', { replicas, strategy: { type: 'RollingUpdate', rollingUpdate } }];
  return {
    object: { apiVersion: 'apps/v1', kind, metadata: draft.metadata(name, notes), spec: { ...spec, ...common } },
    overlaps: kind !== 'StatefulSet' || replicas > 1,
    mayFinish: kind !== 'DaemonSet' && (when === undefined || when === 'no' || when === 'on-failure'),
    mustFinish: false,
  };
}
