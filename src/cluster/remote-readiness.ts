/**
 * Asks a pod from here whether it serves, for the time in which its kubelet does not say: by the readiness probes that
 * need no kubelet, else by whether something listens at its ports.
 */
import type { Clock } from '../base/clock.js';
import type { Container, Pod } from '../api/types/core-v1.js';
import type { PodAnswers } from '../control/controllers/index.js';
import { checkTcp, portOf, type ProbeAnswer } from '../node/probes/checks.js';
import { checkHttp, httpTarget } from '../node/probes/http-check.js';
import { probeTcp } from '../p2p/libp2p/tcp-probe.js';

/** The upper limit on a probe's own timeout, which may be long, in milliseconds. */
const MAX_TIMEOUT_MS = 2_000;
/** The port that is probed when a pod names none. A refusal also shows that its address answers. */
const ANY_PORT = 9;

export function createPodAnswers(clock: Clock): PodAnswers {
  return async (pod) => {
    const ip = pod.status?.podIP;
    if (!ip) return undefined;
    const containers = pod.spec?.containers ?? [];
    const probes = containers.flatMap((container) => probeOf(container, pod, ip, clock) ?? []);
    if (probes.length > 0) return (await Promise.all(probes)).every(isSuccess);
    const ports = containers.flatMap(({ ports = [] }) => ports).filter(({ protocol = 'TCP' }) => protocol === 'TCP');
    if (ports.length === 0) return (await probeTcp(clock, `${ip}:${ANY_PORT}`, MAX_TIMEOUT_MS)) !== 'silent';
    const tries = ports.map(({ containerPort }) => checkTcp(ip, containerPort, MAX_TIMEOUT_MS, clock));
    return (await Promise.all(tries)).some(isSuccess);
  };
}

const isSuccess = ({ outcome }: ProbeAnswer) => outcome === 'success';

/** Undefined too for a probe of another host: it may well mean the pod's own machine. */
function probeOf(container: Container, pod: Pod, ip: string, clock: Clock): Promise<ProbeAnswer> | undefined {
  const { httpGet, tcpSocket, timeoutSeconds = 1 } = container.readinessProbe ?? {};
  const timeoutMs = Math.min(timeoutSeconds * 1_000, MAX_TIMEOUT_MS);
  if (httpGet?.host || tcpSocket?.host) return undefined;
  if (httpGet) {
    const target = httpTarget(httpGet, container, pod, ip);
    return target && checkHttp(target, timeoutMs, clock);
  }
  const port = tcpSocket && portOf(container, tcpSocket.port);
  return port === undefined ? undefined : checkTcp(ip, port, timeoutMs, clock);
}
