/** The state of a project's containers, in the words of `docker compose ps`. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { Container, Pod, Service } from '../../../api/types/core-v1.js';
import { SLEEPING } from '../../../api/skein/sleep.js';
import { compareText } from '../../../base/text-order.js';
import { recordedImages } from '../../../compose/translate/images.js';
import { objectName, SERVICE_LABEL } from '../../../compose/translate/names.js';
import { shortDuration } from '../../duration.js';
import { containersOf, serviceOf } from '../../../compose/deploy/plans/changes.js';
import { isInspection } from '../../../compose/deploy/images/inspection.js';
import { isStopped, rejectionText, statusesOf, waitingText } from '../../../compose/deploy/operation/progress.js';
import { isWorkload } from '../../../compose/deploy/project-client.js';
import { inOrder } from './deployed.js';

export const STATES = ['created', 'running', 'sleeping', 'restarting', 'removing', 'exited', 'unknown'] as const;

/** The keys are those of Docker Compose's JSON, with `Node` added. */
export interface ContainerRow {
  /** The pod's name; empty for a service without a pod. */
  readonly Name: string;
  readonly Service: string;
  readonly Image: string;
  readonly State: (typeof STATES)[number];
  readonly Status: string;
  readonly Health: '' | 'starting' | 'healthy' | 'unhealthy';
  readonly ExitCode: number;
  readonly Node: string;
  readonly Ports: string;
}

type Condition = Pick<ContainerRow, 'State' | 'Status'> & Partial<Pick<ContainerRow, 'Health' | 'ExitCode'>>;

function conditionOf(pod: Pod, { name, readinessProbe }: Container, nowMs: number): Condition {
  const statuses = statusesOf(pod);
  const { state, lastState, ready, started, restartCount = 0 } = statuses.find((one) => one.name === name) ?? {};
  const age = (time = '') => shortDuration(nowMs - (Date.parse(time) || nowMs));
  const restarts = restartCount > 0 ? `, restarted ${restartCount === 1 ? 'once' : `${restartCount} times`}` : '';
  if (pod.metadata.deletionTimestamp) return { State: 'removing', Status: 'Stopping' };
  if (state?.terminated) {
    const { exitCode, finishedAt, reason } = state.terminated;
    const why = reason === 'OOMKilled' ? ', out of memory' : '';
    const staysStopped = pod.spec?.restartPolicy === 'Never' || pod.status?.phase === 'Failed' || isStopped(pod);
    const Status = `${staysStopped ? 'Exited' : 'Restarting'} (${exitCode}) ${age(finishedAt)} ago${why}${restarts}`;
    return { State: staysStopped ? 'exited' : 'restarting', Status, ExitCode: exitCode };
  }
  if (pod.status?.phase === 'Failed') return { State: 'exited', Status: `Failed: ${rejectionText(pod)}` };
  if (state?.running || state?.waiting?.reason === SLEEPING) {
    // Only the cluster marks a pod as not ready while all of its containers last reported that they are.
    if (!isReady(pod) && statuses.every((one) => one.ready))
      return { State: 'unknown', Status: 'Unknown: its machine does not answer' };
    if (!state.running)
      return { State: 'sleeping', Status: `Sleeping ${age(lastState?.terminated?.finishedAt)}${restarts}` };
    const Health = readinessProbe ? (ready ? 'healthy' : started ? 'unhealthy' : 'starting') : '';
    const note = Health === 'starting' ? 'health: starting' : Health || (ready ? '' : 'starting');
    return { State: 'running', Status: `Up ${age(state.running.startedAt)}${note && ` (${note})`}${restarts}`, Health };
  }
  if (!lastState?.terminated) return { State: 'created', Status: `Created: ${waitingText(pod)}` };
  const { exitCode, finishedAt } = lastState.terminated;
  return {
    State: 'restarting',
    Status: `Restarting (${exitCode}) ${age(finishedAt)} ago${restarts}`,
    ExitCode: exitCode,
  };
}

function portsOf(pod: Pod, { name, ports = [] }: Container, services: readonly Service[]): string {
  const text = (from: string, to: unknown, protocol = 'TCP') => `${from}->${String(to)}/${protocol.toLowerCase()}`;
  const published = services
    .filter(({ spec }) => name === serviceOf(pod) && spec?.selector?.[SERVICE_LABEL] === name)
    .flatMap(({ spec = {} }) =>
      (spec.externalIPs?.map((ip) => `${ip}:`) ?? (spec.type === 'ClusterIP' ? [] : [''])).flatMap((address) =>
        (spec.ports ?? []).map((one) => text(`${address}${one.nodePort ?? one.port}`, one.targetPort, one.protocol)),
      ),
    );
  const local = ports.map((one) => text(`${one.hostIP}:${one.hostPort}`, one.containerPort, one.protocol));
  return [...published, ...local].join(', ');
}

/** `objects` has the project's workloads and Services. A service without any pod gets a row too. */
export function containerRows(
  objects: readonly KubeObject[],
  allPods: readonly Stored<Pod>[],
  nowMs: number,
): ContainerRow[] {
  const written = new Map(Array.from(recordedImages(objects).keys(), (key) => [objectName(key), key]));
  const services = objects.filter(({ kind }) => kind === 'Service') as Service[];
  const pods = inOrder(allPods.filter((pod) => !isInspection(pod)));
  const rowOf = ({ name, image = '' }: Container, { State, Status, Health = '', ExitCode = 0 }: Condition) => {
    const Service = written.get(name) ?? name;
    return { Name: '', Service, Image: image, State, Status, Health, ExitCode, Node: '', Ports: '' } as const;
  };
  const running = pods.flatMap((pod) =>
    [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])].map((container) => ({
      ...rowOf(container, conditionOf(pod, container, nowMs)),
      Name: pod.metadata.name,
      Node: pod.spec?.nodeName ?? '',
      Ports: portsOf(pod, container, services),
    })),
  );
  const absent = objects
    .filter((one) => isWorkload(one) && !pods.some((pod) => serviceOf(pod) === serviceOf(one)))
    .flatMap((workload) => {
      const isOver = (workload.spec as { replicas?: number }).replicas === 0 || workload.kind === 'Job';
      const condition: Condition = { State: isOver ? 'exited' : 'created', Status: 'No pod' };
      return containersOf(workload).map((container) => rowOf(container, condition));
    });
  return [...running, ...absent].toSorted((a, b) => compareText(a.Service, b.Service));
}
