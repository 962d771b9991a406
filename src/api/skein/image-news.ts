/** Tags that name another image than the one that a project runs, and the updates that follow them (ADR 91). Pure. */
import { isRecord } from '../../base/is-record.js';
import type { ConfigMap } from '../types/core-v1.js';

/** `GET OUTDATED_PATH?namespace=…` asks the registries, and answers with `{items: TagState[]}`. */
export const OUTDATED_PATH = '/skein/v1/outdated';

export interface TagState {
  readonly namespace: string;
  /** The name as it is written in the files. */
  readonly project: string;
  readonly service: string;
  readonly reference: string;
  /** Digests. `latest` is absent if the registry did not say, and `failure` then says why. */
  readonly deployed: string;
  readonly latest?: string | undefined;
  readonly failure?: string | undefined;
  /** The service's `x-skein.update`. */
  readonly update?: string | undefined;
}

export const hasMoved = ({ deployed, latest }: TagState): boolean => latest !== undefined && latest !== deployed;
export const shortDigest = (digest: string): string => digest.slice('sha256:'.length, 'sha256:'.length + 12);

/** On a workload: an {@link UpdatePolicy} by service, as JSON. */
export const UPDATE_ANNOTATION = 'compose.skein.dev/update';
export const NOTIFY = 'notify';

export interface UpdatePolicy {
  /** A cron schedule, or {@link NOTIFY}. */
  readonly schedule: string;
  readonly timeZone?: string | undefined;
}

/** The ConfigMap with what the checks have found: a {@link News} for each `NAMESPACE.PROJECT.SERVICE`. */
export const NEWS = { namespace: 'kube-system', name: 'skein-image-news' } as const;
/** Its key that is `on` if all services are checked every day. */
export const ALERTS_KEY = 'alerts';

export interface News extends TagState {
  /** The workload. */
  readonly kind: string;
  readonly name: string;
  /** Why its scheduled update has failed. */
  readonly failure?: string | undefined;
}

export function newsIn(map: ConfigMap | undefined): Map<string, News> {
  const entries = Object.entries(map?.data ?? {}).flatMap(([key, text]) => {
    try {
      const news: unknown = JSON.parse(text);
      return isRecord(news) && typeof news['deployed'] === 'string' ? [[key, news as unknown as News] as const] : [];
    } catch {
      return [];
    }
  });
  return new Map(entries);
}
