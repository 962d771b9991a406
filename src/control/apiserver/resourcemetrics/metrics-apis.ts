/**
 * The three metrics APIs for those in this process that go by them: `metrics.k8s.io` is answered here unless another
 * server does.
 */
import { notFoundPath } from '../../../api/errors.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import type { Aggregation } from '../aggregation/aggregation.js';
import type { ResourceMetrics } from './resource-metrics.js';

export interface MetricsApisDeps {
  readonly registry: Pick<KindRegistry, 'find'>;
  readonly aggregation: Pick<Aggregation, 'serves' | 'versions' | 'get'>;
  readonly resourceMetrics: Pick<ResourceMetrics, 'list'>;
}

const LIST_PATH = /^\/apis\/([^/]+)\/([^/]+)\/(?:namespaces\/([^/]+)\/)?([^/]+)$/;

export class MetricsApis {
  constructor(private readonly deps: MetricsApisDeps) {}

  /** The versions of a group that other servers serve. */
  versions(group: string): readonly string[] {
    return this.deps.aggregation.versions(group);
  }

  /** Returns the response to a GET of this path and query. Rejects with the server's error. */
  async get(path: string): Promise<unknown> {
    const { aggregation, registry, resourceMetrics } = this.deps;
    const { pathname, searchParams } = new URL(path, 'https://localhost');
    if (aggregation.serves(pathname)) return aggregation.get(path);
    const [, group = '', version = '', namespace = '', resource = ''] = LIST_PATH.exec(pathname) ?? [];
    const info = registry.find(group, version, resource);
    if (!info) throw notFoundPath();
    return { items: await resourceMetrics.list(info, namespace, searchParams) };
  }
}
