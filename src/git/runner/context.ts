/** What the steps of one run share. */
import { CONFIGMAPS } from '../../api/resource.js';
import { dataOf, STATUS, type GitDeployment, type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import type { GitSource, Keys } from '../source.js';

export interface TextSink {
  write(text: string): unknown;
}

/** What the runner gets from the program that starts it. */
export interface Process {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly stderr: TextSink;
  readonly onInterrupt?: (listener: () => void) => unknown;
}

export interface Run {
  readonly source: GitSource;
  readonly settings: GitSettings;
  readonly keys: Keys;
  readonly status: StatusWriter;
  readonly clock: Clock;
  readonly stdout: TextSink;
  /** Resolves while this runner has the Lease. Every write waits for it. */
  readonly confirm: () => Promise<void>;
}

export const failureText = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export class StatusWriter {
  constructor(
    private readonly source: GitSource,
    private readonly confirm: () => Promise<void>,
    public current: GitStatus,
  ) {}

  async update(changes: Partial<GitStatus>): Promise<void> {
    const next = { ...this.current, ...changes };
    if (dataOf(next).json === dataOf(this.current).json) return;
    await this.confirm();
    await this.source.client.patch(CONFIGMAPS, this.source.namespace, STATUS, 'merge', { data: dataOf(next) });
    this.current = next;
  }

  of(namespace: string): GitDeployment | undefined {
    return this.current.deployments.find((one) => one.namespace === namespace);
  }

  /** Until the run completes it counts as interrupted, even if the branch returns to the commit that was seen last. */
  set(namespace: string, deployment: GitDeployment | undefined): Promise<void> {
    const others = this.current.deployments.filter((one) => one.namespace !== namespace);
    return this.update({ seen: undefined, deployments: deployment ? [...others, deployment] : others });
  }
}
