/** `deploy` and `restart`: how many containers a service has, and when they run again. */
import { quote } from '../problems.js';
import type { Field } from './field.js';
import { hasRoute } from './service-options.js';
import { timingOf, type Timing } from './timing.js';

export interface Run {
  readonly mode: 'replicated' | 'global' | 'replicated-job';
  readonly replicas: number;
  readonly order: 'start-first' | 'stop-first' | undefined;
  /** The restart policy, if it has one. */
  readonly when: string | undefined;
  readonly attempts: number | undefined;
  /** The file gives it a port or a health check. */
  readonly isServer: boolean;
  readonly isJob: boolean;
  /** A Job that `up` waits for, however long it runs. */
  readonly mustFinish: boolean;
  /** Present if it is a scheduled job. */
  readonly schedule?: Timing;
}

function restartOf(service: Field): { when: string | undefined; attempts: number | undefined } {
  const policy = service.get('deploy').get('restart_policy');
  const condition = policy.get('condition').choice('none', 'on-failure', 'any', 'no', 'always', 'unless-stopped');
  const written = service.get('restart').text();
  const [, when, count] = /^(no|false|always|unless-stopped|on-failure)(?::(\d{1,9}))?$/.exec(written ?? '') ?? [];
  if (written !== undefined && when === undefined)
    throw service.get('restart').error(`${quote(written)} is not a restart policy`);
  const chosen = condition ?? when;
  // For Docker, 0 attempts are no limit.
  const attempts = (policy.get('max_attempts').integer() ?? Number(count)) || undefined;
  return {
    when: chosen === 'none' || chosen === 'false' ? 'no' : chosen,
    attempts,
  };
}

/** `isAwaited`: another service waits for it to complete. */
export function runOf(service: Field, isAwaited: boolean): Run {
  const deploy = service.get('deploy');
  const mode = deploy.get('mode').choice('replicated', 'global', 'replicated-job') ?? 'replicated';
  const counts = [deploy.get('replicas').integer(), service.get('scale').integer()];
  const { when, attempts } = restartOf(service);
  const schedule = timingOf(service.get('x-skein'));
  if (schedule) {
    if (isAwaited) throw service.error('no service can wait for a scheduled job to complete');
    const once = { mode: 'replicated', replicas: 1, order: undefined, isServer: false, isJob: true } as const;
    return { ...once, when, attempts, mustFinish: false, schedule };
  }
  const check = service.get('healthcheck');
  const isChecked = !check.get('disable').flag() && (check.get('test').texts()[0] ?? 'NONE') !== 'NONE';
  const hasPorts = ['ports', 'expose'].some((key) => service.get(key).items().length > 0);
  const isServer = isChecked || hasPorts || hasRoute(service);
  const mustFinish = isAwaited || mode === 'replicated-job';
  const isJob = mustFinish || (when === 'no' && !isServer && mode !== 'global');
  const order = isJob ? undefined : deploy.get('update_config').get('order').choice('start-first', 'stop-first');
  const replicas = counts.find((count) => count !== undefined) ?? 1;
  return { mode, replicas, order, when, attempts, isServer, isJob, mustFinish };
}
