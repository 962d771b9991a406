/** Requests by the names of upstream's API server, as rules and dashboards ask for them. */
import type { Clock } from '../../../base/clock.js';
import type { Labels, Metrics } from '../../../base/metrics.js';
import type { KindRegistry, ResourceInfo } from '../../../api/schema/registry.js';
import type { ApiVerb } from './request-info.js';
import type { Target } from './access.js';

const SECONDS = [0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60];
const TARGET = ['verb', 'group', 'version', 'resource', 'subresource', 'scope', 'component'] as const;
const METHODS = new Set(['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']);
/** Streams last as long as their clients like. */
const LASTING = new Set(['WATCH', 'CONNECT']);

export interface MeasuredRequest {
  readonly method: string | undefined;
  readonly url: URL;
  readonly target: Target | undefined;
  /** The kind, where there is one: a name that a client made up is no label. */
  readonly info: ResourceInfo | undefined;
}

export interface RequestMeasurement {
  /** Records how long the request was queued. */
  waited(ms: number): void;
  /** Records that the request was answered. */
  end(code: number): void;
  /** Records that the request was rejected before it was processed. */
  terminated(code: number): void;
}

/** Upstream's buckets: 0, half an hour, 1, 2, 6, 12 hours, 1, 2, 4, 7, 30 days, 3, 6, 12 months. */
const LIFE_SECONDS = [
  0, 1800, 3600, 7200, 21600, 43200, 86400, 172800, 345600, 604800, 2592000, 7776000, 15552000, 31104000,
];

/** The series of a custom resource go with its definition. Further resources are `other`. */
export const MAX_CUSTOM_RESOURCES = 1_000;
const BUILT_IN_GROUP = /\.k8s\.io$|skein\.dev$/;

const VERBS: Partial<Record<ApiVerb, string>> = {
  list: 'LIST',
  watch: 'WATCH',
  connect: 'CONNECT',
  deletecollection: 'DELETECOLLECTION',
};

/** The verb as upstream reports it: the method, where the request is about one object. */
function reportedVerb({ method = 'GET', target }: MeasuredRequest): string {
  if (target?.path.subresource === 'log') return 'CONNECT';
  return (target && VERBS[target.verb]) ?? (METHODS.has(method) ? method : 'other');
}

function scopeOf(target: Target | undefined): string {
  if (!target) return '';
  if (target.path.name !== '' || target.verb === 'create') return 'resource';
  return target.path.namespace === '' ? 'cluster' : 'namespace';
}

interface CustomResource {
  readonly name: { readonly group: string; readonly version: string; readonly resource: string };
  /** The labels of the requests that were recorded, each combination once. */
  readonly series: Map<string, { readonly labels: Labels; readonly dryRun: string; readonly code: string }>;
  isGone: boolean;
}

const OTHER = { group: 'other', version: '', resource: 'other' };

export class RequestMetrics {
  private readonly total;
  private readonly seconds;
  private readonly sliSeconds;
  private readonly inflight;
  private readonly lasting;
  private readonly terminations;
  private readonly certificates;
  private readonly running = { readOnly: 0, mutating: 0 };
  private readonly customResources = new Map<string, CustomResource>();
  private generation = 0;
  private readonly streams = new Map<string, number>();

  constructor(
    private readonly clock: Clock,
    metrics: Metrics,
    private readonly kinds: Pick<KindRegistry, 'find' | 'generation'>,
  ) {
    this.total = metrics.counter('apiserver_request_total', 'Requests by verb, resource and HTTP code', [
      ...TARGET,
      'dry_run',
      'code',
    ]);
    const options = { labelNames: [...TARGET, 'dry_run'], buckets: SECONDS };
    this.seconds = metrics.histogram('apiserver_request_duration_seconds', 'Time to answer, in seconds', options);
    this.sliSeconds = metrics.histogram(
      'apiserver_request_sli_duration_seconds',
      'Time to answer without that in a queue, in seconds',
      { labelNames: TARGET, buckets: SECONDS },
    );
    this.inflight = metrics.gauge('apiserver_current_inflight_requests', 'Requests being answered', ['request_kind']);
    this.lasting = metrics.gauge('apiserver_longrunning_requests', 'Watches, logs and connections', [
      'verb',
      'resource',
    ]);
    this.terminations = metrics.counter(
      'apiserver_request_terminations_total',
      'Requests turned away to protect the server',
      [...TARGET, 'code'],
    );
    this.certificates = metrics.histogram(
      'apiserver_client_certificate_expiration_seconds',
      'What was left of the life of certificates that clients showed',
      { buckets: LIFE_SECONDS },
    );
  }

  /** Records the remaining lifetime of a certificate that a client presented. */
  certificate(leftMs: number): void {
    this.certificates.observe(leftMs / 1000);
  }

  begin(request: MeasuredRequest): RequestMeasurement {
    const { url, target, info } = request;
    const verb = reportedVerb(request);
    const path = info ? target?.path : undefined;
    const subresource = path && info?.subresources.has(path.subresource) ? path.subresource : '';
    if (this.generation !== this.kinds.generation) this.forgetDeleted();
    const { group = '', version = '', resource = '' } = path ?? {};
    const isBuiltIn = !group.includes('.') || BUILT_IN_GROUP.test(group);
    const custom = isBuiltIn ? undefined : this.customResource({ group, version, resource });
    const labels = {
      verb,
      ...(isBuiltIn ? { group, version, resource } : (custom?.name ?? OTHER)),
      subresource: target ? subresource : rootOf(url),
      scope: scopeOf(info ? target : undefined),
      component: 'apiserver',
    };
    const dryRun = url.searchParams.has('dryRun') ? 'All' : '';
    const beganMs = this.clock.monotonicMs();
    const lasts = LASTING.has(verb);
    const end = lasts ? this.stream(verb, labels.resource, isBuiltIn) : this.answering(verb);
    let waitedMs = 0;
    // A request that outlasts its definition must not bring the series back.
    const isRecorded = (code: string) => {
      custom?.series.set(`${verb} ${subresource} ${labels.scope} ${dryRun} ${code}`, { labels, dryRun, code });
      return custom?.isGone !== true;
    };
    return {
      waited: (ms) => {
        waitedMs = ms;
      },
      end: (code) => {
        end();
        if (!isRecorded(String(code))) return;
        this.total.inc({ ...labels, dry_run: dryRun, code: String(code) });
        if (lasts) return;
        const tookMs = this.clock.monotonicMs() - beganMs;
        this.seconds.observe(tookMs / 1000, { ...labels, dry_run: dryRun });
        this.sliSeconds.observe((tookMs - waitedMs) / 1000, labels);
      },
      terminated: (code) => {
        end();
        if (isRecorded(String(code))) this.terminations.inc({ ...labels, code: String(code) });
      },
    };
  }

  /** Undefined past the limit. */
  private customResource(name: CustomResource['name']): CustomResource | undefined {
    const key = `${name.group}/${name.version}/${name.resource}`;
    if (!this.customResources.has(key) && this.customResources.size < MAX_CUSTOM_RESOURCES)
      this.customResources.set(key, { name, series: new Map(), isGone: false });
    return this.customResources.get(key);
  }

  private forgetDeleted(): void {
    this.generation = this.kinds.generation;
    for (const [key, custom] of this.customResources) {
      const { group, version, resource } = custom.name;
      if (this.kinds.find(group, version, resource)) continue;
      this.customResources.delete(key);
      custom.isGone = true;
      for (const { labels, dryRun, code } of custom.series.values()) {
        this.total.remove({ ...labels, dry_run: dryRun, code });
        this.seconds.remove({ ...labels, dry_run: dryRun });
        this.sliSeconds.remove(labels);
        this.terminations.remove({ ...labels, code });
      }
    }
  }

  private answering(verb: string): () => void {
    const kind = verb === 'GET' || verb === 'LIST' || verb === 'HEAD' ? 'readOnly' : 'mutating';
    const change = (by: number) => this.inflight.set((this.running[kind] += by), { request_kind: kind });
    change(1);
    return () => change(-1);
  }

  private stream(verb: string, resource: string, isBuiltIn: boolean): () => void {
    const key = `${verb} ${resource}`;
    const change = (by: number) => {
      const count = (this.streams.get(key) ?? 0) + by;
      this.streams.set(key, count);
      this.lasting.set(count, { verb, resource });
      if (count > 0 || isBuiltIn) return;
      this.streams.delete(key);
      this.lasting.remove({ verb, resource });
    };
    change(1);
    return () => change(-1);
  }
}

const ROOTS = new Set([
  '/healthz',
  '/livez',
  '/readyz',
  '/metrics',
  '/version',
  '/api',
  '/apis',
  '/openapi/v2',
  '/openapi/v3',
]);
/** Upstream shows the paths that it has as subresources. */
const rootOf = ({ pathname }: URL): string => (ROOTS.has(pathname) ? pathname : '');
