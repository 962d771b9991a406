/** The metrics about the cluster's state in an API server's `/metrics`, read on each request. */
import type { Clock } from '../base/clock.js';
import { APISERVICES } from '../api/resource.js';
import type { KindRegistry } from '../api/schema/registry.js';
import type { APIService } from '../api/types/apiregistration-v1.js';
import { metricText } from '../node/kubelet/server/prometheus-text.js';
import type { ObjectReader } from '../store/object-store.js';
import { VERSION } from '../api/features/build-version.js';

const { major, minor, gitVersion, gitCommit, gitTreeState, buildDate, goVersion, compiler, platform } = VERSION;

/** Every component exports this metric, because rules compare which build runs where. */
export const buildInfo = (): string =>
  metricText('kubernetes_build_info', 'gauge', 'A metric with a constant 1 value labeled by what this build is', [
    {
      labels: {
        major,
        minor,
        git_version: gitVersion,
        git_commit: gitCommit,
        git_tree_state: gitTreeState,
        build_date: buildDate,
        go_version: goVersion,
        compiler,
        platform,
      },
      value: 1,
    },
  ]);

const isUnavailable = ({ status }: APIService) =>
  status?.conditions?.some(({ type, status: value }) => type === 'Available' && value !== 'True') === true;

/** Counting takes a while where there is much: as upstream, once a minute. */
const COUNTED_FOR_MS = 60_000;

export class ClusterMetrics {
  private counted: { readonly atMs: number; readonly text: string } | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly store: ObjectReader,
    private readonly registry: KindRegistry,
  ) {}

  text(): string {
    const services = this.store.list(APISERVICES);
    const unavailable = services.map((one) => ({
      labels: { name: one.metadata.name },
      value: Number(isUnavailable(one)),
    }));
    return [
      buildInfo(),
      this.objects(),
      metricText('aggregator_unavailable_apiservice', 'gauge', 'APIServices marked as unavailable', unavailable),
    ].join('');
  }

  private objects(): string {
    const atMs = this.clock.monotonicMs();
    if (this.counted && atMs - this.counted.atMs < COUNTED_FOR_MS) return this.counted.text;
    const kinds = this.registry.all().map(({ group, resource }) => [group, resource] as const);
    const names = new Map(kinds.map((kind) => [kind[0] === '' ? kind[1] : `${kind[1]}.${kind[0]}`, kind]));
    const samples = [...names].map(([name, [group, resource]]) => ({
      labels: { resource: name },
      value: this.store.list({ group, resource }).length,
    }));
    const text = metricText('apiserver_storage_objects', 'gauge', 'Objects stored, by kind', samples);
    this.counted = { atMs, text };
    return text;
  }
}
