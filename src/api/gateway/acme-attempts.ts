/**
 * Failed attempts, stored in the ConfigMap `kube-system/skein-acme-attempts` so that the next controller does not retry
 * any sooner.
 */
import type { ConfigMap } from '../types/core-v1.js';

/** What is remembered of attempts that failed. */
export interface Attempt {
  readonly hosts: readonly string[];
  readonly server: string;
  /** The versions of its DNS providers. */
  readonly providers?: string;
  readonly failures: number;
  readonly next: string;
  readonly message: string;
  /** Why single hosts have failed. */
  readonly reasons?: Readonly<Record<string, string>>;
}

export const ATTEMPTS_NAME = 'skein-acme-attempts';

/** A namespace has no dot, so the first one parts the two. */
export const attemptKey = (key: string) => key.replace('/', '.');

export function readAttempt(map: ConfigMap | undefined, key: string): Attempt | undefined {
  try {
    const found = JSON.parse(map?.data?.[attemptKey(key)] ?? 'null') as Partial<Attempt> | null;
    if (!found || !Array.isArray(found.hosts) || !Number.isInteger(found.failures)) return undefined;
    if (typeof found.next !== 'string' || Number.isNaN(Date.parse(found.next))) return undefined;
    return found as Attempt;
  } catch {
    return undefined;
  }
}
