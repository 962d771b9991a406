/** Metrics APIs whose answers a test gives, and pods as the autoscaler sees them. */
import type { Stored } from '../../../../../src/api/object.js';
import { ApiError } from '../../../../../src/api/errors.js';
import type { Pod } from '../../../../../src/api/types/core-v1.js';
import type { MetricsApi } from '../../../../../src/control/controllers/podautoscaler/metrics-reader.js';
import { stored } from '../../../../support/stored.js';

export const NOW = Date.parse('2024-06-01T12:00:00Z');
export const iso = (secondsAgo: number, nowMs = NOW) => new Date(nowMs - secondsAgo * 1_000).toISOString();

/** Answers by the beginning of the path; what is not there is not found. */
export class FakeMetrics implements MetricsApi {
  readonly asked: string[] = [];
  served: readonly string[] = ['v1beta1', 'v1beta2'];
  readonly answers = new Map<string, readonly object[] | Error>();

  versions(): readonly string[] {
    return this.served;
  }

  async get(path: string): Promise<unknown> {
    this.asked.push(path);
    const found = [...this.answers].find(([start]) => path.startsWith(start))?.[1];
    if (found === undefined) throw new ApiError(404, 'NotFound', 'the server could not find the requested resource');
    if (found instanceof Error) throw found;
    return { items: found };
  }

  /** What pods use of processors, in thousandths, by name. */
  usage(cpu: Readonly<Record<string, number>>, timestamp = iso(0)): void {
    const items = Object.entries(cpu).map(([name, value]) => ({
      metadata: { name },
      timestamp,
      window: '15.000s',
      containers: [
        { name: 'app', usage: { cpu: `${value}m`, memory: `${value}Mi` } },
        { name: 'log', usage: { cpu: '0', memory: '0' } },
      ],
    }));
    this.answers.set('/apis/metrics.k8s.io/', items);
  }
}

export interface PodState {
  readonly ready?: boolean;
  readonly phase?: 'Pending' | 'Running' | 'Failed';
  readonly deleted?: boolean;
  /** Seconds since it started, and since its readiness changed: as long unless told. */
  readonly age?: number;
  readonly changed?: number;
  /** Thousandths of a processor. */
  readonly request?: number;
}

export function podOf(name: string, state: PodState = {}, nowMs = NOW): Stored<Pod> {
  const { ready = true, phase = 'Running', deleted = false, age = 600, changed = age, request } = state;
  const resources = request === undefined ? {} : { resources: { requests: { cpu: `${request}m` } } };
  return stored<Pod>({
    metadata: { namespace: 'ns', name, labels: { app: 'web' }, ...(deleted ? { deletionTimestamp: iso(1) } : {}) },
    spec: {
      containers: [
        { name: 'app', image: 'i', ...resources },
        { name: 'log', image: 'i', ...(request === undefined ? {} : { resources: { requests: { cpu: '0' } } }) },
      ],
    },
    status: {
      phase,
      startTime: iso(age, nowMs),
      conditions: [{ type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: iso(changed, nowMs) }],
    },
  });
}
