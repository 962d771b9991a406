/** The state of a project's containers, in the words of `docker compose ps`. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { Container, Pod, Service } from '../../../api/types/core-v1.js';
import { SLEEPING } from '../../../api/skein/sleep.js';
import { compareText } from '../../../base/text-order.js';
import { recordedImages } from '../../../compose/translate/images.js';
import { objectName, ONE_OFF_LABEL, SERVICE_LABEL } from '../../../compose/translate/names.js';
import { shortDuration } from '../../duration.js';
import { containersOf, serviceOf } from '../../../compose/deploy/plans/changes.js';
import { originOf } from '../../../compose/deploy/plans/origins.js';
import { isInspection } from '../../../compose/deploy/images/inspection.js';
import { isStopped, rejectionText, statusesOf, waitingText } from '../../../compose/deploy/operation/progress.js';
import { isWorkload } from '../../../compose/deploy/project-client.js';
import { inOrder, isOneOff } from './deployed.js';

export const STATES = ['created', 'running', 'sleeping', 'restarting', 'removing', 'exited', 'unknown'] as const;

/** The keys are those of Docker Compose's JSON, with `Node` added. */
export interface ContainerRow {
  /** The pod's name; empty for a service without a pod. */
  readonly Name: string;
  /** The same, since commands take that name. */
  readonly ID: string;
  readonly Project: string;
  readonly Service: string;
  readonly Image: string;
  readonly State: (typeof STATES)[number];
  readonly Status: string;
  readonly Health: '' | 'starting' | 'healthy' | 'unhealthy';
  readonly ExitCode: number;
  readonly Node: string;
  readonly Ports: string;
  readonly Publishers: readonly Publisher[];
}

interface Publisher {
  /** The address; 0.0.0.0 for those of the nodes. */
  readonly URL: string;
  readonly TargetPort: number;
  readonly PublishedPort: number;
  readonly Protocol: string;
}

const ANY = '0.0.0.0';

type Condition = Pick<ContainerRow, 'State' | 'Status'> & Partial<Pick<ContainerRow, 'Health' | 'ExitCode'>>;

function conditionOf(
  pod: Pod,
  { name, readinessProbe }: Container,
  nowMs: number,
  unhealthySeconds = Infinity,
): Condition {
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
    const isLate = nowMs - Date.parse(state.running.startedAt ?? '') > unhealthySeconds * 1000;
    const Health = readinessProbe ? (ready ? 'healthy' : started || isLate ? 'unhealthy' : 'starting') : '';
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

function portsOf(pod: Pod, { name, ports = [] }: Container, services: readonly Service[]) {
  const publisher = (URL: string, PublishedPort: number, to: unknown, protocol = 'TCP'): Publisher => ({
    URL,
    TargetPort: Number(to),
    PublishedPort,
    Protocol: protocol.toLowerCase(),
  });
  const isOwn = ({ spec }: Service) =>
    isOneOff(pod)
      ? spec?.selector?.[ONE_OFF_LABEL] === pod.metadata.name
      : name === serviceOf(pod) && spec?.selector?.[SERVICE_LABEL] === name;
  const published = services
    .filter(isOwn)
    .flatMap(({ spec = {} }) =>
      (spec.externalIPs ?? (spec.type === 'ClusterIP' ? [] : [ANY])).flatMap((address) =>
        (spec.ports ?? []).map((one) => publisher(address, one.nodePort ?? one.port, one.targetPort, one.protocol)),
      ),
    );
  const local = ports.map((one) => publisher(one.hostIP ?? ANY, one.hostPort ?? 0, one.containerPort, one.protocol));
  const Publishers = [...published, ...local];
  const texts = Publishers.map(
    ({ URL, PublishedPort, TargetPort, Protocol }) =>
      `${URL === ANY ? '' : `${URL}:`}${PublishedPort}->${TargetPort}/${Protocol}`,
  );
  return { Ports: texts.join(', '), Publishers };
}

/** `objects` has the project's workloads and Services. A service without any pod gets a row too. */
export function containerRows(
  objects: readonly KubeObject[],
  allPods: readonly Stored<Pod>[],
  nowMs: number,
  Project = '',
): ContainerRow[] {
  const limits = new Map(objects.filter(isWorkload).map((one) => [serviceOf(one), originOf(one)?.unhealthySeconds]));
  const written = new Map(Array.from(recordedImages(objects).keys(), (key) => [objectName(key), key]));
  const services = objects.filter(({ kind }) => kind === 'Service') as Service[];
  const pods = inOrder(allPods.filter((pod) => !isInspection(pod)));
  const rowOf = ({ name, image = '' }: Container, { State, Status, Health = '', ExitCode = 0 }: Condition) => {
    const Service = written.get(name) ?? name;
    const none = { Node: '', Ports: '', Publishers: [] };
    return { ID: '', Name: '', Project, Service, Image: image, State, Status, Health, ExitCode, ...none };
  };
  const running = pods.flatMap((pod) =>
    [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])].map((container) => ({
      ...rowOf(container, conditionOf(pod, container, nowMs, limits.get(serviceOf(pod)))),
      ID: pod.metadata.name,
      Name: pod.metadata.name,
      Node: pod.spec?.nodeName ?? '',
      ...portsOf(pod, container, services),
    })),
  );
  const absent = objects
    .filter((one) => isWorkload(one) && !pods.some((pod) => serviceOf(pod) === serviceOf(one)))
    .flatMap((workload) => {
      const isOver = (workload.spec as { replicas?: number }).replicas === 0 || workload.apiVersion === 'batch/v1';
      const condition: Condition = { State: isOver ? 'exited' : 'created', Status: 'No pod' };
      return containersOf(workload).map((container) => rowOf(container, condition));
    });
  return [...running, ...absent].toSorted((a, b) => compareText(a.Service, b.Service));
}
