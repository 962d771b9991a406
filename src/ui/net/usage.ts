/** The CPU and memory usage of nodes and pods, as in `kubectl top`, with its history since the page was opened. */
import { signal, type Signal } from '@preact/signals';
import type { PageClock } from '../page-clock.js';
import { cpuOf, bytesOf } from '../model/quantities.js';
import { ApiFailure, type Api } from './api.js';

const EVERY_MS = 15_000;
/** Values that are kept; of many pods for a shorter time. */
const KEPT_VALUES = 60_000;

export interface Use {
  /** The CPU usage, in cores. */
  readonly cpu: number;
  readonly bytes: number;
}

interface Sample {
  readonly atMs: number;
  readonly of: ReadonlyMap<string, Use>;
}

interface Metrics {
  readonly metadata: { readonly name: string; readonly namespace?: string };
  readonly usage?: Readonly<Record<string, string>>;
  readonly containers?: readonly { readonly usage: Readonly<Record<string, string>> }[];
}

const useOf = ({ usage, containers }: Metrics): Use => {
  const parts = usage ? [usage] : (containers ?? []).map((one) => one.usage);
  return {
    cpu: parts.reduce((sum, { cpu = '0' }) => sum + cpuOf(cpu), 0),
    bytes: parts.reduce((sum, { memory = '0' }) => sum + bytesOf(memory), 0),
  };
};

export class Usage {
  /** The newest last. Keys are `nodes/NAME` and `pods/NAMESPACE/NAME`. */
  readonly samples = signal<readonly Sample[]>([]);
  /** The user may not read the usage of pods. */
  readonly isForbidden = signal(false);
  private running = false;

  constructor(
    private readonly api: Api,
    private readonly clock: PageClock,
    private readonly ownNamespaces: Signal<readonly string[] | undefined>,
  ) {}

  start(): void {
    if (this.running) return;
    this.running = true;
    void this.run();
  }

  forget(): void {
    this.samples.value = [];
    this.isForbidden.value = false;
  }

  latest(key: string): Use | undefined {
    return this.samples.value.at(-1)?.of.get(key);
  }

  /** What one of them has used, the oldest first. */
  past(key: string): { readonly atMs: number; readonly use: Use }[] {
    return this.samples.value.flatMap(({ atMs, of }) => {
      const use = of.get(key);
      return use ? [{ atMs, use }] : [];
    });
  }

  private async run(): Promise<void> {
    for (;;) {
      if (document.visibilityState === 'visible') await this.look();
      await this.clock.sleep(EVERY_MS);
    }
  }

  /** A sample without figures is kept too, so that the last ones are not taken for current. */
  async look(): Promise<void> {
    if (this.api.token.value === undefined) return;
    const session = this.api.session.value;
    const found = new Map<string, Use>();
    const read = async (kind: string, place = '') => {
      try {
        const { items } = await this.api.json<{ items: readonly Metrics[] }>(
          `/apis/metrics.k8s.io/v1beta1/${place}${kind}`,
        );
        for (const item of items) {
          const { namespace, name } = item.metadata;
          found.set([kind, ...(namespace === undefined ? [] : [namespace]), name].join('/'), useOf(item));
        }
        return 200;
      } catch (error) {
        // The page does without the figures.
        return error instanceof ApiFailure ? error.code : undefined;
      }
    };
    const own = this.ownNamespaces.value;
    const places = own?.length ? own.map((one) => `namespaces/${encodeURIComponent(one)}/`) : [''];
    const [, ...codes] = await Promise.all([read('nodes'), ...places.map((place) => read('pods', place))]);
    if (session !== this.api.session.value || own !== this.ownNamespaces.value) return;
    this.isForbidden.value = codes.every((code) => code === 403);
    const samples = [...this.samples.value, { atMs: this.clock.nowMs(), of: found }];
    let values = samples.reduce((sum, { of }) => sum + of.size + 1, 0);
    while (samples.length > 2 && values > KEPT_VALUES) values -= (samples.shift()?.of.size ?? 0) + 1;
    this.samples.value = samples;
  }
}
