/** What one metric of an autoscaler proposes. The texts are upstream's. */
import type { DeepReadonly, LabelSelector, Stored } from '../../../api/object.js';
import { parseQuantity, Quantity } from '../../../api/quantity.js';
import type {
  CrossVersionObjectReference,
  ExternalMetricSource,
  MetricIdentifier,
  HorizontalPodAutoscalerBehavior,
  MetricSpec,
  MetricStatus,
  MetricTarget,
  MetricValueStatus,
  ObjectMetricSource,
  PodsMetricSource,
} from '../../../api/types/autoscaling-v2.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { MetricsError, type DescribedObject, type MetricName, type MetricsReader } from './metrics-reader.js';
import { groupPods, requestsOf, type ReadinessOptions } from './pod-groups.js';
import {
  average,
  byUtilization,
  byValue,
  countedValues,
  replicasByPods,
  replicasByShare,
  replicasByTotal,
  type Tolerance,
  utilization,
} from './replica-count.js';

export interface CountingOptions extends ReadinessOptions {
  /**
   * The fraction by which usage may differ from its target without scaling, unless the autoscaler specifies otherwise.
   */
  readonly tolerance: number;
}

/** What is being scaled. */
export interface Workload {
  readonly namespace: string;
  readonly selector: string;
  /** The pods that the selector matches. */
  readonly pods: readonly DeepReadonly<Stored<Pod>>[];
  /** How many replicas there are to be. */
  readonly wanted: number;
  /** How many there are. */
  readonly present: number;
  readonly behavior?: DeepReadonly<HorizontalPodAutoscalerBehavior> | undefined;
}

export interface Proposal {
  readonly replicas: number;
  /** What the metric is called where people read of it. */
  readonly metric: string;
  readonly status: MetricStatus;
}

/** Why a metric proposes nothing. */
export class ProposalError extends Error {
  readonly code = 'ERR_PROPOSAL';

  constructor(
    readonly reason: string,
    message: string,
    /** The message as part of the sum of all metrics. */
    readonly summary: string,
  ) {
    super(message);
  }
}

export interface ProposalDeps {
  readonly reader: MetricsReader;
  readonly nowMs: () => number;
  /** `deployments.apps`; throws for an unknown kind. */
  readonly resourceOf: (reference: DeepReadonly<CrossVersionObjectReference>) => string;
  readonly options: CountingOptions;
}

function toleranceOf(behavior: Workload['behavior'], { tolerance }: CountingOptions): Tolerance {
  const part = (given: string | number | undefined) =>
    given === undefined ? tolerance : Number(parseQuantity(given).nano) / 1e9;
  return { up: part(behavior?.scaleUp?.tolerance), down: part(behavior?.scaleDown?.tolerance) };
}

type Spec = DeepReadonly<MetricSpec>;

const milli = (quantity: string | number) => parseQuantity(quantity).milliValue;
const decimal = (value: number) => Quantity.ofMilli(value).toString();

/** A selector as Go prints it in texts. */
function selectorText(selector: DeepReadonly<LabelSelector> | undefined): string {
  if (!selector) return 'nil';
  const labels = Object.entries(selector.matchLabels ?? {}).toSorted(([a], [b]) => (a < b ? -1 : 1));
  const expressions = (selector.matchExpressions ?? []).map(
    ({ key, operator, values = [] }) =>
      `LabelSelectorRequirement{Key:${key},Operator:${operator},Values:[${values.join(' ')}],},`,
  );
  const map = labels.map(([key, value]) => `${key}: ${value},`).join('');
  return `&LabelSelector{MatchLabels:map[string]string{${map}},MatchExpressions:[]LabelSelectorRequirement{${expressions.join('')}},}`;
}

const identifier = ({ name, selector }: DeepReadonly<MetricIdentifier>) =>
  ({ name, ...(selector === undefined ? {} : { selector }) }) as MetricIdentifier & MetricName;

/** Gives failures their reason and messages. Programming errors are rethrown. */
async function named<T>(
  reason: string,
  act: () => Promise<T>,
  texts: { readonly message?: (why: string) => string; readonly summary: (why: string) => string },
): Promise<T> {
  try {
    return await act();
  } catch (error) {
    if (!(error instanceof MetricsError)) throw error;
    const message = texts.message?.(error.message) ?? error.message;
    throw new ProposalError(reason, message, texts.summary(message));
  }
}

export class Proposals {
  constructor(private readonly deps: ProposalDeps) {}

  /** Rejects with a `ProposalError` if the metric cannot be read or has no usable value. */
  async of(spec: Spec, workload: Workload): Promise<Proposal> {
    const { type, resource, containerResource, pods, object, external } = spec;
    if (type === 'Resource' && resource) return this.ofResource(type, resource, workload);
    if (type === 'ContainerResource' && containerResource) return this.ofResource(type, containerResource, workload);
    if (type === 'Pods' && pods) return this.ofPods(pods, workload);
    if (type === 'Object' && object) return this.ofObject(object, workload);
    if (type === 'External' && external) return this.ofExternal(external, workload);
    const text = `unknown metric source type ${JSON.stringify(type)}`;
    throw new ProposalError('InvalidMetricSourceType', text, text);
  }

  private async ofResource(
    type: 'Resource' | 'ContainerResource',
    source: { readonly name: string; readonly target: DeepReadonly<MetricTarget>; readonly container?: string },
    workload: Workload,
  ): Promise<Proposal> {
    const { name, target, container = '' } = source;
    const kind = target.averageValue === undefined ? 'utilization' : 'usage';
    const { replicas, current } = await named(
      `FailedGet${type}Metric`,
      () => this.byUsage(name, target, container, workload),
      {
        message: (why) => `failed to get ${name} ${kind}: ${why}`,
        summary: (why) =>
          type === 'Resource'
            ? `failed to get ${name} resource metric value: ${why}`
            : `failed to get ${container} container metric value: ${why}`,
      },
    );
    const metric =
      kind === 'usage'
        ? `${name} resource`
        : `${name} ${type === 'Resource' ? '' : 'container '}resource utilization (percentage of request)`;
    const status: MetricStatus =
      type === 'Resource'
        ? { type, resource: { name, current } }
        : { type, containerResource: { name, container, current } };
    return { replicas, metric, status };
  }

  private async byUsage(
    resource: string,
    target: DeepReadonly<MetricTarget>,
    container: string,
    { namespace, selector, pods, wanted, behavior }: Workload,
  ): Promise<{ readonly replicas: number; readonly current: MetricValueStatus }> {
    const { reader, options, nowMs } = this.deps;
    let metrics;
    try {
      metrics = await reader.usage(resource, namespace, selector, container);
    } catch (error) {
      if (!(error instanceof MetricsError)) throw error;
      throw new MetricsError(`unable to get metrics for resource ${resource}: ${error.message}`, { cause: error });
    }
    requirePods(pods);
    const groups = groupPods(pods, metrics, resource, nowMs(), options);
    const values = countedValues(metrics, groups);
    // Memory is shown in binary units, as it is requested.
    const shown = (value: number) =>
      Quantity.ofMilli(value, resource === 'memory' ? 'BinarySI' : 'DecimalSI').toString();
    if (target.averageValue !== undefined) {
      const replicas = replicasByPods(
        wanted,
        values,
        groups,
        byValue(milli(target.averageValue)),
        toleranceOf(behavior, options),
      );
      return { replicas, current: { averageValue: shown(average(values)) } };
    }
    const requests = requestsOf(pods, container, resource);
    const used = utilization(values, requests);
    const measure = byUtilization(target.averageUtilization ?? 0, requests);
    const known = new Map([...values].filter(([pod]) => requests.has(pod)));
    return {
      replicas: replicasByPods(wanted, values, groups, measure, toleranceOf(behavior, options)),
      current: { averageUtilization: used, averageValue: shown(average(known)) },
    };
  }

  private async ofPods({ metric, target }: DeepReadonly<PodsMetricSource>, workload: Workload): Promise<Proposal> {
    const { reader, options, nowMs } = this.deps;
    const { namespace, selector, pods, wanted, behavior } = workload;
    return named(
      'FailedGetPodsMetric',
      async () => {
        const metrics = await reader.ofPods(identifier(metric), namespace, selector).catch(unread(metric.name));
        requirePods(pods);
        const groups = groupPods(pods, metrics, '', nowMs(), options);
        const values = countedValues(metrics, groups);
        const measure = byValue(milli(target.averageValue ?? 0));
        return {
          replicas: replicasByPods(wanted, values, groups, measure, toleranceOf(behavior, options)),
          metric: `pods metric ${metric.name}`,
          status: {
            type: 'Pods',
            pods: { metric: identifier(metric), current: { averageValue: decimal(average(values)) } },
          },
        };
      },
      { summary: (why) => `failed to get pods metric value: ${why}` },
    );
  }

  private async ofObject(source: DeepReadonly<ObjectMetricSource>, workload: Workload): Promise<Proposal> {
    const { describedObject, metric, target } = source;
    const { apiVersion = '', kind, name } = describedObject;
    const isShare = target.type === 'AverageValue' && target.averageValue !== undefined;
    return named(
      'FailedGetObjectMetric',
      async () => {
        if (!isShare && target.value === undefined) {
          throw new MetricsError(
            'invalid object metric source: neither a value target nor an average value target was set',
          );
        }
        const isNamespace = kind === 'Namespace' && !apiVersion.includes('/');
        const read = async () => {
          const resource = isNamespace ? '' : this.deps.resourceOf(describedObject);
          const object: DescribedObject = { resource, name, isNamespace };
          return this.deps.reader.ofObject(identifier(metric), workload.namespace, object);
        };
        // The order of these words matches upstream's message.
        const value = await read().catch(unread(metric.name, `${kind} on ${workload.namespace} ${name}/`));
        const { replicas, current } = this.byAmount(value, target, isShare, workload);
        return {
          replicas,
          metric: isShare
            ? `external metric ${metric.name}(${selectorText(metric.selector)})`
            : `${kind} metric ${metric.name}`,
          status: {
            type: 'Object',
            object: { describedObject: { ...describedObject }, metric: identifier(metric), current },
          },
        };
      },
      {
        summary: (why) =>
          `failed to get object metric value: ${isShare ? `failed to get ${metric.name} object metric: ` : ''}${why}`,
      },
    );
  }

  private async ofExternal(source: DeepReadonly<ExternalMetricSource>, workload: Workload): Promise<Proposal> {
    const { metric, target } = source;
    const isShare = target.averageValue !== undefined;
    return named(
      'FailedGetExternalMetric',
      async () => {
        const text = selectorText(metric.selector);
        const value = await this.deps.reader.external(identifier(metric), workload.namespace).catch((error) => {
          if (!(error instanceof MetricsError)) throw error;
          const what = `${workload.namespace}/${metric.name}/${text}`;
          throw new MetricsError(`unable to get external metric ${what}: ${error.message}`, { cause: error });
        });
        const { replicas, current } = this.byAmount(value, target, isShare, workload);
        return {
          replicas,
          metric: `external metric ${metric.name}(${text})`,
          status: { type: 'External', external: { metric: identifier(metric), current } },
        };
      },
      {
        summary: (why) => {
          const what = isShare ? `${metric.name} external metric` : `external metric ${metric.name}`;
          return `failed to get ${metric.name} external metric value: failed to get ${what}: ${why}`;
        },
      },
    );
  }

  /** Computes the replicas from one value for all pods. */
  private byAmount(
    value: number,
    target: DeepReadonly<MetricTarget>,
    isShare: boolean,
    { present, wanted, pods, behavior }: Workload,
  ): { readonly replicas: number; readonly current: MetricValueStatus } {
    const tolerance = toleranceOf(behavior, this.deps.options);
    if (!isShare) {
      const replicas = replicasByTotal(wanted, value, milli(target.value ?? 0), pods, tolerance);
      return { replicas, current: { value: decimal(value) } };
    }
    const { replicas, average: each } = replicasByShare(present, value, milli(target.averageValue ?? 0), tolerance);
    return { replicas, current: { averageValue: decimal(each) } };
  }
}

function requirePods(pods: readonly unknown[]): void {
  if (pods.length === 0) throw new MetricsError('no pods returned by selector while calculating replica count');
}

const unread =
  (metric: string, of = '') =>
  (error: unknown): never => {
    if (!(error instanceof MetricsError)) throw error;
    throw new MetricsError(`unable to get metric ${metric}: ${of}${error.message}`, { cause: error });
  };
