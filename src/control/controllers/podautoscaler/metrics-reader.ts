/**
 * The metrics for autoscalers, read from the three metrics APIs: `metrics.k8s.io`, which skein serves itself unless
 * another server does, and `custom.metrics.k8s.io` and `external.metrics.k8s.io`, which need an adapter to be
 * installed. All values are whole thousandths.
 */
import { durationNanos } from '../../../api/duration.js';
import type { LabelSelector } from '../../../api/object.js';
import { parseQuantity, QuantityError } from '../../../api/quantity.js';
import { formatLabelSelector } from '../../../api/selectors/label.js';

/** Reads APIs, regardless of which server serves them. */
export interface MetricsApi {
  /** The versions of a group that are served; none where there is no server for it. */
  versions(group: string): readonly string[];
  /** Returns the response to a GET of this path and query. Rejects with the server's error. */
  get(path: string): Promise<unknown>;
}

export interface PodMetric {
  readonly value: number;
  /** When it was measured, in milliseconds since the epoch, and over what time. */
  readonly atMs: number;
  readonly windowMs: number;
}

/** Metrics by pod name. */
export type PodMetrics = ReadonlyMap<string, PodMetric>;

/** Why nothing can be worked out. The texts are upstream's. */
export class MetricsError extends Error {
  readonly code = 'ERR_METRICS';
}

export interface MetricName {
  readonly name: string;
  readonly selector?: LabelSelector;
}

export interface DescribedObject {
  /** `deployments.apps`. */
  readonly resource: string;
  readonly name: string;
  readonly isNamespace: boolean;
}

const RESOURCE_API = '/apis/metrics.k8s.io/v1beta1';
const CUSTOM_GROUP = 'custom.metrics.k8s.io';
const CUSTOM_VERSIONS = ['v1beta2', 'v1beta1'];
const EXTERNAL_API = '/apis/external.metrics.k8s.io/v1beta1';
/** The window of custom metrics that do not state one. */
const DEFAULT_WINDOW_MS = 60_000;

type Fields = Readonly<Record<string, unknown>>;

const isFields = (value: unknown): value is Fields => typeof value === 'object' && value !== null;
const fieldsOf = (value: unknown): Fields => (isFields(value) ? value : {});
const textOf = (value: unknown) => (typeof value === 'string' ? value : '');

function itemsOf(answer: unknown): readonly Fields[] {
  const { items } = fieldsOf(answer);
  return Array.isArray(items) ? items.filter(isFields) : [];
}

function thousandths(value: unknown): number {
  if (typeof value === 'string' || typeof value === 'number') return parseQuantity(value).milliValue;
  throw new QuantityError(`no quantity: ${JSON.stringify(value)}`);
}

/** Milliseconds of a duration as Go writes it: `1m30s`. */
export const goDurationMs = (text: string): number => (durationNanos(text) ?? 0) / 1e6;

/** A query, and nothing where there is nothing to ask for. */
function query(parameters: Readonly<Record<string, string>>): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== '');
  return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
}

const why = (error: unknown) => (error instanceof Error ? error.message : String(error));

export class MetricsReader {
  constructor(private readonly api: MetricsApi) {}

  /**
   * Returns the pods' usage of `cpu` or `memory`, for all containers together or for one. Pods that do not report it
   * are omitted.
   */
  async usage(resource: string, namespace: string, selector: string, container: string): Promise<PodMetrics> {
    const path = `${RESOURCE_API}/namespaces/${namespace}/pods${query({ labelSelector: selector })}`;
    const items = await this.items(path, 'resource');
    const metrics = new Map<string, PodMetric>();
    for (const item of items) {
      const name = textOf(fieldsOf(item['metadata'])['name']);
      const containers = Array.isArray(item['containers']) ? item['containers'].map(fieldsOf) : [];
      const counted = container === '' ? containers : containers.filter((one) => one['name'] === container);
      if (container !== '' && counted.length === 0) {
        throw new MetricsError(
          `failed to get container metrics: container ${container} not present in metrics for pod ${namespace}/${name}`,
        );
      }
      const used = counted.map((one) => fieldsOf(one['usage'])[resource]);
      if (used.length === 0 || used.includes(undefined)) continue;
      metrics.set(name, {
        value: used.reduce<number>((sum, value) => sum + thousandths(value), 0),
        atMs: Date.parse(textOf(item['timestamp'])),
        windowMs: goDurationMs(textOf(item['window'])),
      });
    }
    return metrics;
  }

  /** A custom metric of each of some pods. */
  async ofPods(metric: MetricName, namespace: string, selector: string): Promise<PodMetrics> {
    const path = `namespaces/${namespace}/pods/*/${encodeURIComponent(metric.name)}`;
    const items = await this.custom(path, { labelSelector: selector, metricLabelSelector: selectorText(metric) });
    if (items.length === 0) throw new MetricsError('no metrics returned from custom metrics API');
    return new Map(
      items.map((item) => {
        const seconds = item['windowSeconds'] ?? item['window'];
        return [
          textOf(fieldsOf(item['describedObject'])['name']),
          {
            value: thousandths(item['value']),
            atMs: Date.parse(textOf(item['timestamp'])),
            windowMs: typeof seconds === 'number' ? seconds * 1_000 : DEFAULT_WINDOW_MS,
          },
        ];
      }),
    );
  }

  /** A custom metric that describes one object. */
  async ofObject(metric: MetricName, namespace: string, object: DescribedObject): Promise<number> {
    const place = object.isNamespace ? 'metrics' : `${object.resource}/${encodeURIComponent(object.name)}`;
    const path = `namespaces/${namespace}/${place}/${encodeURIComponent(metric.name)}`;
    const items = await this.custom(path, { metricLabelSelector: selectorText(metric) });
    const [item] = items;
    if (item === undefined || items.length > 1) {
      throw new MetricsError(
        'unable to fetch metrics from custom metrics API: ' +
          `the custom metrics API server returned ${items.length} results when we asked for exactly one`,
      );
    }
    return thousandths(item['value']);
  }

  /** The sum of a metric of something outside of the cluster. */
  async external(metric: MetricName, namespace: string): Promise<number> {
    const path = `${EXTERNAL_API}/namespaces/${namespace}/${encodeURIComponent(metric.name)}`;
    const items = await this.items(`${path}${query({ labelSelector: selectorText(metric) })}`, 'external');
    return items.reduce((sum, item) => sum + thousandths(item['value']), 0);
  }

  private async custom(path: string, parameters: Readonly<Record<string, string>>): Promise<readonly Fields[]> {
    const served = this.api.versions(CUSTOM_GROUP);
    const version = CUSTOM_VERSIONS.find((one) => served.includes(one));
    if (version === undefined) {
      throw new MetricsError(
        `unable to fetch metrics from custom metrics API: no custom metrics API (${CUSTOM_GROUP}) registered`,
      );
    }
    return itemsOf(await this.answer(`/apis/${CUSTOM_GROUP}/${version}/${path}${query(parameters)}`, 'custom'));
  }

  private async items(path: string, api: string): Promise<readonly Fields[]> {
    const items = itemsOf(await this.answer(path, api));
    if (items.length === 0) throw new MetricsError(`no metrics returned from ${api} metrics API`);
    return items;
  }

  private async answer(path: string, api: string): Promise<unknown> {
    try {
      return await this.api.get(path);
    } catch (error) {
      throw new MetricsError(`unable to fetch metrics from ${api} metrics API: ${why(error)}`, { cause: error });
    }
  }
}

const selectorText = ({ selector }: MetricName) => formatLabelSelector(selector);
