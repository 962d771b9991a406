/**
 * Whether a container that has exited runs again: its `restartPolicyRules`, its own `restartPolicy`, then the pod's
 * (KEP-5307). Pure.
 *
 * `RestartAllContainers` (KEP-5532) needs no state of its own. Every container carries the round in which it was
 * started. An exit that matches such a rule ends its round: containers of ended rounds are killed, and start again in
 * order whatever their policies say.
 */
import { containerAnnotation, maxRestartsOf, RESTART } from '../../api/skein/docker-annotations.js';
import type { Container as ContainerSpec, Pod } from '../../api/types/core-v1.js';
import type { Container } from '../runtime/runtime.js';
import { NOTE } from './container-notes.js';
import { instancesOf, podContainers, type Observed, type PodContainer } from './pod-model.js';

type Exit = Pick<Container, 'exitCode'> & Partial<Pick<Container, 'annotations'>>;

/** An annotation that exists only in the kubelet's observations: why the container restarts in any case. */
const FORCED = 'skein.dev/forced-restart';

function actionOn({ restartPolicyRules = [] }: ContainerSpec, exitCode: number): string | undefined {
  return restartPolicyRules.find(
    ({ exitCodes }) => exitCodes && (exitCodes.values ?? []).includes(exitCode) === (exitCodes.operator === 'In'),
  )?.action;
}

export function restartsAfter(pod: Pod, { spec, kind }: PodContainer, { exitCode, annotations }: Exit): boolean {
  if (kind === 'ephemeral') return false;
  if (kind === 'sidecar' || annotations?.[FORCED] !== undefined) return true;
  if (kind === 'init' && exitCode === 0) return false;
  if (actionOn(spec, exitCode) !== undefined) return true;
  const policy = spec.restartPolicy ?? pod.spec?.restartPolicy ?? 'Always';
  return policy === 'Always' || (policy === 'OnFailure' && exitCode !== 0);
}

export const staysStopped = ({ metadata }: Pod, container: string): boolean =>
  containerAnnotation(metadata, RESTART, container) === 'on-failure';

/** An annotation that exists only in the kubelet's observations. */
const FINISHED = 'skein.dev/finished';

export const retriesOf = ({ annotations }: Container): number => Number(annotations[NOTE.retries]) || 0;

interface Era {
  readonly bootId?: string | undefined;
  readonly engineStartedAtMs?: number | undefined;
}

/**
 * Marks an exited container that has done its work or used up its restarts, and gives any other the {@link retriesOf}
 * of its next run. An exit in an earlier boot or before the engine's start counts as neither, because a shutdown may
 * have caused it. `isOwnExit` is false if the container ended because it lost its sandbox or its volume.
 */
export function withFinish(
  pod: Pod,
  container: Container,
  isOwnExit: boolean,
  { bootId = '', engineStartedAtMs = 0 }: Era,
): Container {
  const { exitCode, name, annotations } = container;
  if (annotations[NOTE.boot] === undefined) return container;
  const marked = (notes: object) => ({ ...container, annotations: { ...annotations, ...notes } });
  if (annotations[NOTE.boot] !== bootId || container.finishedAtMs < engineStartedAtMs)
    return marked({ [NOTE.retries]: '0' });
  if (exitCode !== 0 && !isOwnExit) return container;
  const retries = retriesOf(container);
  const isLast = exitCode === 0 || retries >= (maxRestartsOf(pod.metadata, name) ?? Infinity);
  return marked(isLast ? { [FINISHED]: 'true' } : { [NOTE.retries]: String(retries + 1) });
}

/** Whether the container will not run again, although its pod continues. */
export const hasFinished = ({ annotations }: Container): boolean =>
  annotations[FINISHED] !== undefined && annotations[FORCED] === undefined;

/** Whether the container belongs to a round that has ended. */
export const isSuperseded = ({ annotations }: Container): boolean => annotations[FORCED] === 'all';

export interface Restarts {
  /** The observation with the marks that {@link restartsAfter} and {@link isSuperseded} read. */
  readonly observed: Observed;
  /** The round of containers that start now. */
  readonly round: number;
  /** A round has ended, and no container of the next one exists yet. */
  readonly restartingAll: boolean;
}

const roundOf = ({ annotations }: Container): number => Number(annotations[NOTE.round]) || 0;

/** `stopped` are the ids of containers that the node stops for a resize or a shutdown: they restart in any case. */
export function findRestarts(pod: Pod, observed: Observed, stopped: ReadonlySet<string>): Restarts {
  const newest = Math.max(0, ...observed.containers.map(roundOf));
  const restartingAll = podContainers(pod).some(({ spec }) => {
    const [last] = spec.restartPolicyRules ? instancesOf(observed, spec.name) : [];
    if (last?.state !== 'exited' || roundOf(last) !== newest || stopped.has(last.id)) return false;
    return actionOn(spec, last.exitCode) === 'RestartAllContainers';
  });
  const round = restartingAll ? newest + 1 : newest;
  if (round === 0 && stopped.size === 0) return { observed, round, restartingAll };
  const containers = observed.containers.map((container) => {
    const marked = (notes: object) => ({ ...container, annotations: { ...container.annotations, ...notes } });
    if (roundOf(container) < round) return marked({ [FORCED]: 'all' });
    return stopped.has(container.id) ? marked({ [FORCED]: 'stopped', [NOTE.backoffMs]: '0' }) : container;
  });
  return { observed: { ...observed, containers }, round, restartingAll };
}
