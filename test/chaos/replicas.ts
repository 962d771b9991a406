/** How many containers of the Deployment really run, on all hosts together, sampled: what is too many or too few, times seconds. */
import { request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../src/base/clock.js';
import { CONTAINER_STATES, CRI } from '../../src/node/runtime/cri/api.js';
import { CriClient } from '../../src/node/runtime/cri/client.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { eventually } from '../support/eventually.js';

const SAMPLE_MS = 1_000;
const TIMEOUT_MS = 2_000;

export interface ContainerHarm {
  /** Containers that ran before, and do not any more. */
  readonly stopped: number;
  readonly started: number;
  /** The most that ran at a time beyond the wished number. */
  readonly surplus: number;
}

export class Replicas {
  extraSeconds = 0;
  missingSeconds = 0;
  /** When the number was last seen to be wrong; monotonic. */
  wrongAtMs = 0;
  /** The ids of all containers that were seen running, and the most at a time, since {@link mark}. */
  private seen = new Set<string>();
  private most = 0;
  private current: number | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly wished: number,
    private readonly namespace = 'default',
  ) {}

  async run(signal: AbortSignal): Promise<void> {
    let lastMs = performance.now();
    while (!signal.aborted) {
      const count = (await this.sample())?.length;
      const nowMs = performance.now();
      const seconds = (nowMs - lastMs) / 1000;
      lastMs = nowMs;
      this.current = count;
      if (count !== undefined) {
        this.extraSeconds += Math.max(0, count - this.wished) * seconds;
        this.missingSeconds += Math.max(0, this.wished - count) * seconds;
      }
      if (count !== this.wished) this.wrongAtMs = nowMs;
      await sleep(SAMPLE_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Resolves when the number is as wished; rejects after the limit. */
  async settled(limitMs: number): Promise<void> {
    const untilMs = performance.now() + limitMs;
    while (this.current !== this.wished) {
      if (performance.now() > untilMs) throw new Error(`${this.current} of ${this.wished} replicas run`);
      await sleep(SAMPLE_MS / 4);
    }
  }

  /** The returned function tells what has happened to containers since. */
  async mark(): Promise<() => Promise<ContainerHarm>> {
    const running = async () => (await eventually('the engines answer', 60_000, () => this.sample())).value;
    const before = await running();
    [this.seen, this.most] = [new Set(before), before.length];
    return async () => {
      const now = await running();
      const stopped = before.filter((id) => !now.includes(id)).length;
      return { stopped, started: this.seen.size - before.length, surplus: Math.max(0, this.most - this.wished) };
    };
  }

  /** The ids of running containers; undefined when an engine did not answer. */
  private async sample(): Promise<string[] | undefined> {
    try {
      const ids = (await Promise.all(this.cluster.agents.map(({ host }) => this.containersOn(host)))).flat();
      for (const id of ids) this.seen.add(id);
      this.most = Math.max(this.most, ids.length);
      return ids;
    } catch {
      return undefined;
    }
  }

  private async containersByCri(host: number): Promise<string[]> {
    const client = new CriClient(systemClock, this.cluster.lab.containerdAddress(host));
    const filter = { labels: { 'io.kubernetes.pod.namespace': this.namespace } };
    const listed = client.call(CRI.listContainers, { filter }, { timeoutMs: TIMEOUT_MS });
    const { items } = await listed.finally(() => client.close());
    return items.filter(({ state }) => CONTAINER_STATES[state] === 'running').map(({ id }) => id);
  }

  private containersOn(host: number): Promise<string[]> {
    if (this.cluster.lab.runtime === 'cri') return this.containersByCri(host);
    const socketPath = this.cluster.lab.dockerHost(host).replace('unix://', '');
    const label = ['skein.dev/kind=container', `skein.dev/pod-namespace=${this.namespace}`];
    const filters = encodeURIComponent(JSON.stringify({ label, status: ['running'] }));
    return new Promise((resolve, reject) => {
      const options = { socketPath, path: `/containers/json?filters=${filters}`, timeout: TIMEOUT_MS };
      const sent = request(options, (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
        response.on('error', reject);
        response.on('end', () => {
          if (response.statusCode === 200) resolve((JSON.parse(text) as { Id: string }[]).map(({ Id }) => Id));
          else reject(new Error(`the engine answered ${response.statusCode}`));
        });
      });
      sent.on('timeout', () => sent.destroy(new Error('no answer in time')));
      sent.on('error', reject);
      sent.end();
    });
  }
}
