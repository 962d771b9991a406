/** Prints the logs of a source's deployments as they grow. */
import { ApiError, isForbidden } from '../../api/errors.js';
import { isReady } from '../../api/readiness.js';
import { PODS } from '../../api/resource.js';
import { type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import { poll } from '../../base/poll.js';
import { printable } from '../../base/printable.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { printProblems } from '../problems.js';
import type { GitSource } from '../../git/source.js';

export const FOLLOW_MS = 400;
/** How long the runner's pod, or the cluster, may be away. */
const ABSENT_MS = 180_000;

export const hasRunner = async ({ client, namespace }: GitSource): Promise<boolean> =>
  (await client.list(PODS, { namespace })).items.some(isReady);

export class Follower {
  private readonly printed = new Map<string, { beganMs: number; end: number; state: string }>();

  /** `only` is the namespace or branch of the one deployment to show. */
  constructor(
    private readonly source: GitSource,
    private readonly context: CliContext,
    private readonly only?: string,
  ) {}

  /** Prints what is new. With `isSilent`, that only counts as printed. */
  async print(isSilent = false): Promise<GitStatus> {
    const status = await this.source.status();
    const shown = status.deployments.filter(({ namespace, branch }) =>
      [undefined, namespace, branch].includes(this.only),
    );
    for (const deployment of shown) {
      const { namespace, result } = deployment;
      const state = JSON.stringify(deployment);
      const before = this.printed.get(namespace);
      const isSame = before?.state === state && result !== 'Deploying';
      const log = isSame ? undefined : (await this.source.report(namespace).catch(unless(isForbidden)))?.log;
      if (!log) continue;
      const start = before?.beganMs === log.beganMs ? before.end - log.offset : -log.offset;
      const lines = [...(start < 0 ? ['…'] : []), ...log.text.slice(Math.max(start, 0)).split('\n').slice(0, -1)];
      const prefix = namespace === this.source.name && shown.length === 1 ? '' : `${namespace} | `;
      for (const line of isSilent ? [] : lines) this.context.stdout.write(`${printable(prefix + line)}\n`);
      this.printed.set(namespace, { beganMs: log.beganMs, end: log.offset + log.text.length, state });
    }
    return { ...status, deployments: shown };
  }

  /** Prints until the runner has answered the request in these settings. */
  async answerTo({ sync }: GitSettings): Promise<GitStatus> {
    const { source, context } = this;
    const { clock } = context;
    let seenMs = clock.monotonicMs();
    const answer = await poll(clock, FOLLOW_MS, Infinity, async () => {
      if (clock.monotonicMs() - seenMs >= ABSENT_MS) return 'absent';
      try {
        const status = await this.print();
        if (status.sync >= sync.number) return status;
        if ((await source.settings()).isPaused) throw pausedError(source);
        if (await hasRunner(source)) seenMs = clock.monotonicMs();
      } catch (error) {
        if (!(error instanceof ApiError) || error.code < 500) throw error;
      }
      return undefined;
    });
    if (answer !== 'absent') return answer;
    await printProblems(source.client, source.namespace, context);
    throw new CliError(`the runner is not running; see skein get pods -n ${source.namespace}`);
  }
}

export const pausedError = ({ name }: GitSource) => new CliError(`${name} is paused; run skein git resume ${name}`);

export const pendingIn = ({ deployments }: GitStatus): string[] => deployments.flatMap(({ pending = [] }) => pending);

/** Throws unless everything is deployed. */
export function checkDeployed({ failure, deployments }: GitStatus, more: readonly string[] = []): void {
  const reasons = deployments
    .filter(({ result }) => result !== 'Deployed' && result !== 'Removing')
    .map(({ namespace, result, message = '' }) => `${namespace}: ${result}: ${message}`);
  const all = failure ? [failure.message] : [...new Set([...reasons, ...more])];
  if (all.length > 0) throw new CliError(all.map(printable).join('\nerror: '));
}
