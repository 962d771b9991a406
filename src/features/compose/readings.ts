/**
 * The logs and statistics of this node's Compose containers, in the formats of the Docker Engine API. Whether the
 * reader may have them was decided before: by its own node, and for a worker also by a peer.
 */
import { cpus, totalmem } from 'node:os';
import { Readable } from 'node:stream';
import { NODE_METHODS } from '../../api/node-calls/methods.js';
import { parseQuantity } from '../../api/quantity.js';
import { isOfProject } from '../../api/skein/compose-replicas.js';
import type { Pod } from '../../api/types/core-v1.js';
import { rfc3339Micro, type Clock } from '../../base/clock.js';
import { FairPool } from '../../base/fair-pool.js';
import { Pace } from '../../base/pace.js';
import { NodeCallError, type NodeHandlers, type ParametersOf } from '../../client/node-calls/calls.js';
import type { Kubelet } from '../../node/kubelet/kubelet.js';
import { readInterfaces } from '../../node/runtime/cgroup-use.js';
import { LINE_OVERHEAD, OUTPUT_BURST, OUTPUT_RATES } from '../../node/runtime/output-rate.js';
import type { Container, Runtime } from '../../node/runtime/runtime.js';
import { framesOf, isOn, parseLogQuery, type LogQuery } from './docker-logs.js';

export interface ReadingDeps {
  readonly clock: Clock;
  readonly runtime: Pick<Runtime, 'logs' | 'stats'>;
  readonly running: Kubelet['running'];
}

type Reading = ParametersOf<'containers.read'>;

/** Past this, the namespace whose containers have the most readers loses its newest. */
const MAX_READINGS = 256;
const SAMPLE_MS = 1_000;
/** What a call to the runtime counts as, in bytes of a log. */
const CALL_BYTES = 8 * 1024;

class Readings {
  private readonly places = new FairPool(() => MAX_READINGS);
  /** All readers of a namespace share one pace. */
  private readonly paces = new Map<string, Pace>();
  private readonly cores = cpus().length;

  constructor(private readonly deps: ReadingDeps) {}

  async open(reading: Reading, closed: AbortSignal): Promise<{ content: Readable }> {
    closed.throwIfAborted();
    const found = this.find(reading);
    if (!found) throw new NodeCallError(404, `No such container: ${reading.name}`);
    const { namespace } = found.pod.metadata;
    const query = new URLSearchParams(reading.query);
    const wanted = reading.topic === 'logs' ? parseLogQuery(query) : undefined;
    const abort = new AbortController();
    const { signal } = abort;
    const place = { caller: namespace, size: () => 1, evict: () => abort.abort() };
    // Nothing else would end the quiet log of a reader whose machine has lost power.
    const { silenceMs } = NODE_METHODS['containers.read'].deadline;
    const leftMs = (wanted?.untilMs ?? Infinity) - this.deps.clock.nowMs();
    const cancel =
      wanted?.follow && leftMs > 0 ? this.deps.clock.timer(Math.min(silenceMs, leftMs), place.evict) : undefined;
    closed.addEventListener('abort', () => {
      cancel?.();
      abort.abort();
      this.places.release(place);
    });
    this.places.charge(place);
    if (signal.aborted) throw new NodeCallError(429, 'too many logs and statistics are being read');
    const pay = this.payer(namespace, signal);
    await pay(CALL_BYTES);
    const chunks = wanted
      ? this.logs(found.container, { ...wanted, follow: cancel !== undefined }, pay, signal)
      : this.statistics(reading, query, pay, signal);
    return { content: Readable.from(untilAborted(chunks, signal), { objectMode: false }) };
  }

  /** The newest container of the service in that pod. */
  private find({ service, pod: name }: Reading) {
    const [key, namespace] = service.split('.');
    const found = this.deps
      .running()
      .find(({ pod: { metadata } }) => metadata.namespace === namespace && metadata.name === name);
    const [container] =
      found?.containers.filter((one) => one.name === key).toSorted((a, b) => b.attempt - a.attempt) ?? [];
    return found && container && isOfProject(found.pod) ? { pod: found.pod, container } : undefined;
  }

  private payer(namespace: string, signal: AbortSignal) {
    const present = new Set(this.deps.running().map(({ pod }) => pod.metadata.namespace));
    for (const known of this.paces.keys()) if (!present.has(known)) this.paces.delete(known);
    const pace = this.paces.get(namespace) ?? new Pace(this.deps.clock, OUTPUT_BURST);
    this.paces.set(namespace, pace);
    return async (bytes: number) => {
      const waitMs = pace.charge(bytes, OUTPUT_RATES.least);
      if (waitMs > 0) await this.deps.clock.sleep(waitMs, signal);
    };
  }

  private async *logs({ id }: Container, query: LogQuery, pay: Pay, signal: AbortSignal) {
    const timestamps = query.timestamps || query.untilMs !== undefined;
    for await (const chunk of this.deps.runtime.logs(id, { ...query, timestamps, signal })) {
      const { frames, isLast } = framesOf(chunk, query);
      if (frames.length > 0) yield Buffer.concat(frames);
      if (isLast) return;
      await pay(chunk.data.length + LINE_OVERHEAD * Math.max(1, frames.length));
    }
  }

  /** As in Docker, a single answer takes two samples unless it is `one-shot`, and a stream outlasts a restart. */
  private async *statistics(reading: Reading, query: URLSearchParams, pay: Pay, signal: AbortSignal) {
    const isStream = isOn(query.get('stream') ?? '1');
    let before = NO_SAMPLE;
    for (let found = this.find(reading); found; found = this.find(reading)) {
      const now = await this.sample(found.pod, found.container);
      if (isStream || before !== NO_SAMPLE || isOn(query.get('one-shot'))) {
        const earlier = { preread: before.read, precpu_stats: before.cpu_stats };
        yield `${JSON.stringify({ id: reading.id, name: `/${reading.name}`, ...now, ...earlier })}\n`;
        if (!isStream) return;
      }
      before = now;
      await this.deps.clock.sleep(SAMPLE_MS, signal);
      await pay(CALL_BYTES);
    }
  }

  private async sample({ spec }: Pod, { id, name, pid, startedAtMs }: Container): Promise<Sample> {
    const use = await this.deps.runtime.stats(id);
    const nowMs = this.deps.clock.nowMs();
    if (!use) return { ...NO_SAMPLE };
    const { resources } =
      [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].find((one) => one.name === name) ?? {};
    const interfaces = spec?.hostNetwork ? [] : await readInterfaces(pid);
    return {
      read: rfc3339Micro(nowMs),
      cpu_stats: {
        cpu_usage: { total_usage: Math.round(use.cpuNanoseconds) },
        // Clients only use the difference between two samples: the time that all cores had together.
        system_cpu_usage: Math.max(1, Math.round(nowMs - startedAtMs)) * 1e6 * this.cores,
        online_cpus: this.cores,
      },
      memory_stats: {
        usage: use.memoryBytes,
        limit: parseQuantity(resources?.limits?.['memory'] ?? 0).value || totalmem(),
        // Clients subtract this, and the runtime has done so already.
        stats: { inactive_file: 0 },
      },
      networks: Object.fromEntries(
        interfaces.map(({ name: link, received: [rx_bytes, rx_packets], sent: [tx_bytes, tx_packets] }) => [
          link,
          { rx_bytes, rx_packets, tx_bytes, tx_packets },
        ]),
      ),
    };
  }
}

/** Resolves when the namespace may go on. */
type Pay = (bytes: number) => Promise<void>;

interface Sample {
  readonly read: string;
  readonly cpu_stats: object;
  readonly memory_stats: object;
  readonly networks?: object;
}

const NO_SAMPLE: Sample = {
  read: '0001-01-01T00:00:00Z',
  cpu_stats: { cpu_usage: { total_usage: 0 } },
  memory_stats: {},
};

async function* untilAborted(chunks: AsyncIterable<Buffer | string>, signal: AbortSignal) {
  try {
    yield* chunks;
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

export function readingHandlers(deps: ReadingDeps): NodeHandlers {
  const readings = new Readings(deps);
  return { 'containers.read': (reading, { signal }) => readings.open(reading, signal) };
}
