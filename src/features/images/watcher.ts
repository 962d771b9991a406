/**
 * Checks the tags of the services that ask for it, notes what has moved, and submits scheduled updates (ADR 91). When a
 * tag was checked is known only in memory: a check that finds nothing new writes nothing, and may be repeated.
 */
import { errorText } from '../../base/log.js';
import { scheduleOf } from '../../api/cron-times.js';
import { isAlreadyExists } from '../../api/errors.js';
import type { Stored } from '../../api/object.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { objectName } from '../../api/skein/compose-names.js';
import { ALERTS_KEY, hasMoved, NEWS, newsIn, NOTIFY } from '../../api/skein/image-news.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { ReconcileResult } from '../../client/controller.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import type { Registries } from './registries.js';
import { tagsOf, withLatest, type Tag } from './tags.js';

const DAY_MS = 86_400_000;
/** A new controller makes up for the times that its predecessor may have missed. */
const HANDOVER_MS = 10 * 60_000;
const MAX_WAIT_MS = 3_600_000;
const MAX_FAILURE_CHARS = 400;
/** All namespaces share one ConfigMap. */
export const MAX_NEWS_PER_NAMESPACE = 30;
const MAX_CHARS_PER_NAMESPACE = 12_000;

/** Resolves with the tags that it has left alone, because their images were deployed before. Rejects if it fails. */
export type Update = (tags: readonly Tag[]) => Promise<readonly Tag[]>;

export interface WatcherDeps extends Pick<SharedDeps, 'client' | 'clock' | 'majority'> {
  readonly registries: Pick<Registries, 'digestOf'>;
  readonly update: Update;
  readonly startedMs: number;
  workloads(namespace: string): readonly Stored[];
  news(): ConfigMap | undefined;
}

const keyOf = ({ namespace, project, service }: Tag) => `${namespace}.${objectName(project)}.${objectName(service)}`;
const isScheduled = ({ update }: Tag) => update !== undefined && update !== NOTIFY;

export class Watcher {
  /** By namespace, and by key and schedule. */
  private readonly due = new Map<string, Map<string, number>>();

  constructor(private readonly deps: WatcherDeps) {}

  async reconcile(namespace: string): Promise<ReconcileResult | void> {
    const { client, clock, majority, registries } = this.deps;
    const isAll = this.deps.news()?.data?.[ALERTS_KEY] === 'on';
    const watched = () => tagsOf(this.deps.workloads(namespace)).filter(({ update }) => isAll || update);
    const [tags, nowMs, before] = [watched(), clock.nowMs(), this.due.get(namespace)];
    const slotOf = (tag: Tag) => `${keyOf(tag)} ${tag.update} ${tag.timeZone}`;
    const firstOf = (tag: Tag) =>
      isScheduled(tag) ? nextOf(tag, nowMs - (nowMs - this.deps.startedMs < 60_000 ? HANDOVER_MS : 0)) : nowMs;
    const due = new Map(tags.map((tag) => [slotOf(tag), before?.get(slotOf(tag)) ?? firstOf(tag)]));
    if (due.size > 0) this.due.set(namespace, due);
    else this.due.delete(namespace);
    // Each side of a partition would deploy.
    if (!majority.held()) return { requeueAfterMs: 60_000 };
    const asked = tags.filter((tag) => (due.get(slotOf(tag)) ?? Infinity) <= nowMs);
    const checked = await withLatest(client, registries, asked);
    for (const tag of asked) due.set(slotOf(tag), nextOf(tag, nowMs));
    const news = new Map([...newsIn(this.deps.news())].filter(([, one]) => one.namespace === namespace));
    const old = new Map(news);
    for (const tag of checked) {
      if (!hasMoved(tag) && tag.latest !== undefined) news.delete(keyOf(tag));
      else if (isScheduled(tag) ? tag.failure : hasMoved(tag)) news.set(keyOf(tag), tag);
    }
    for (const own of Map.groupBy(checked.filter(hasMoved).filter(isScheduled), ({ project }) => project).values())
      await this.update(own, news);
    const current = new Map(watched().map((tag) => [keyOf(tag), tag.deployed]));
    await this.write(old, fitting([...news].filter(([key, one]) => current.get(key) === one.deployed)));
    if (due.size > 0)
      return { requeueAfterMs: Math.max(0, Math.min(MAX_WAIT_MS, Math.min(...due.values()) - clock.nowMs())) };
  }

  private async update(tags: readonly Tag[], news: Map<string, Tag>): Promise<void> {
    try {
      const skipped = await this.deps.update(tags);
      for (const tag of tags) {
        if (!skipped.includes(tag)) news.delete(keyOf(tag));
        else if (news.get(keyOf(tag))?.latest !== tag.latest) news.set(keyOf(tag), tag);
      }
    } catch (error) {
      for (const tag of tags) news.set(keyOf(tag), { ...tag, failure: errorText(error).slice(0, MAX_FAILURE_CHARS) });
    }
  }

  private async write(old: ReadonlyMap<string, Tag>, news: ReadonlyMap<string, Tag>): Promise<void> {
    const { client } = this.deps;
    const textOf = (tag: Tag | undefined) => (tag ? JSON.stringify(tag) : null);
    const changed = [...new Set([...old.keys(), ...news.keys()])].filter(
      (key) => textOf(old.get(key)) !== textOf(news.get(key)),
    );
    if (changed.length === 0) return;
    if (!this.deps.news())
      await client
        .create(CONFIGMAPS, { apiVersion: 'v1', kind: 'ConfigMap', metadata: NEWS })
        .catch(unless(isAlreadyExists));
    const data = Object.fromEntries(changed.map((key) => [key, textOf(news.get(key))]));
    await client.patch(CONFIGMAPS, NEWS.namespace, NEWS.name, 'merge', { data });
  }
}

/** Failures come first. */
function fitting(news: readonly (readonly [string, Tag])[]): Map<string, Tag> {
  let chars = 0;
  return new Map(
    news
      .toSorted(([, a], [, b]) => Number(!a.failure) - Number(!b.failure))
      .slice(0, MAX_NEWS_PER_NAMESPACE)
      .filter((entry) => (chars += JSON.stringify(entry).length) <= MAX_CHARS_PER_NAMESPACE),
  );
}

function nextOf(tag: Tag, afterMs: number): number {
  if (!isScheduled(tag)) return afterMs + DAY_MS;
  try {
    return Math.max(scheduleOf(tag.update ?? '', tag.timeZone).next(afterMs) ?? Infinity, afterMs + 1_000);
  } catch {
    // Only an annotation that was edited by hand has no schedule.
    return Infinity;
  }
}
