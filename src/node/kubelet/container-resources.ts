/** Requests and limits as the kernel takes them: the kubelet's figures for Linux. */
import { hasPodLevelResources } from '../../api/skein/node-features.js';
import { parseQuantity } from '../../api/quantity.js';
import { podRequests } from '../../api/quota/pod-resources.js';
import { qosClassOf } from '../../api/strategy/qos.js';
import type { Container, Pod } from '../../api/types/core-v1.js';
import type { CgroupLimits, ContainerResources } from '../runtime/runtime.js';
import { grantedTo, resizableContainers, type Granted } from './allocation.js';

const PERIOD_US = 100_000;
const MIN_QUOTA_US = 1_000;
const MIN_SHARES = 2;
const MAX_SHARES = 262_144;
const SYSTEM_CRITICAL_PRIORITY = 2_000_000_000;
const GUARANTEED_OOM_SCORE = -997;

const milli = (quantity: string | number | undefined) => parseQuantity(quantity ?? 0).milliValue;
const bytes = (quantity: string | number | undefined) => parseQuantity(quantity ?? 0).value;

function limitsOf(cpuRequest: number, cpuLimit: number, memoryLimitBytes: number): CgroupLimits {
  return {
    cpuShares: Math.min(MAX_SHARES, Math.max(MIN_SHARES, Math.floor((cpuRequest * 1024) / 1000))),
    cpuQuotaUs: cpuLimit === 0 ? 0 : Math.max(MIN_QUOTA_US, Math.floor((cpuLimit * PERIOD_US) / 1000)),
    cpuPeriodUs: PERIOD_US,
    memoryLimitBytes,
  };
}

/** A pod of one container needs no cgroup of its own: the container's has the pod's figures. */
export const needsPodCgroup = (pod: Pod): boolean =>
  hasPodLevelResources(pod.spec) && resizableContainers(pod).length > 1;

/** A container without a limit of its own has the pod's. */
export function containerLimits(pod: Pod, { container, pod: whole = {} }: Granted): CgroupLimits {
  const cpuLimit = milli(container.limits?.['cpu']) || milli(whole.limits?.['cpu']);
  const alone = resizableContainers(pod).length === 1 ? whole.requests?.['cpu'] : undefined;
  const request = alone ?? container.requests?.['cpu'];
  const memory = bytes(container.limits?.['memory']) || bytes(whole.limits?.['memory']);
  return limitsOf(request === undefined ? cpuLimit : milli(request), cpuLimit, memory);
}

export function podCgroupLimits({ spec }: Pod): CgroupLimits {
  const limit = (name: string, read: typeof bytes) => {
    const own = read(spec?.resources?.limits?.[name]);
    return own === 0 ? 0 : own + read(spec?.overhead?.[name]);
  };
  return limitsOf(podRequests(spec).get('cpu')?.milliValue ?? 0, limit('cpu', milli), limit('memory', bytes));
}

export function containerResources(pod: Pod, spec: Container, memoryCapacityBytes: number): ContainerResources {
  return { ...containerLimits(pod, grantedTo(pod, spec)), oomScoreAdj: oomScore(pod, spec, memoryCapacityBytes) };
}

function oomScore(pod: Pod, spec: Container, capacityBytes: number): number {
  if ((pod.spec?.priority ?? 0) >= SYSTEM_CRITICAL_PRIORITY) return GUARANTEED_OOM_SCORE;
  const qos = qosClassOf(pod.spec);
  if (qos === 'Guaranteed') return GUARANTEED_OOM_SCORE;
  if (qos === 'BestEffort') return 1000;
  const requestOf = ({ resources }: Container) =>
    bytes(resources?.requests?.['memory'] ?? resources?.limits?.['memory']);
  // What the pod requests beyond its containers is shared among them.
  const all = resizableContainers(pod);
  const rest = bytes(pod.spec?.resources?.requests?.['memory']) - all.reduce((sum, one) => sum + requestOf(one), 0);
  // A sidecar is not killed before the containers that it serves.
  const isSidecar = spec.restartPolicy === 'Always' && pod.spec?.initContainers?.some(({ name }) => name === spec.name);
  const least = isSidecar ? Math.min(...(pod.spec?.containers ?? [spec]).map(requestOf)) : 0;
  const asked = Math.max(requestOf(spec), least) + Math.max(0, rest) / all.length;
  const score = 1000 - Math.floor((1000 * asked) / Math.max(1, capacityBytes));
  return Math.min(999, Math.max(1000 + GUARANTEED_OOM_SCORE, score));
}
