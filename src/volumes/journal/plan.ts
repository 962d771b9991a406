/**
 * What the holder of a group does about its journal. Pure.
 *
 * | step | when | what it takes |
 * |---|---|---|
 * | begin | every member has a daemon, and rounds reach a copy | the next round cuts, and fsyncs wait for that copy |
 * | mark | every log's first cut and its snapshot are at the copy | a write of the Lease |
 * | end | anything else is wrong | halt every log, write the Lease without the mark, and only then go on alone |
 */
import type { JournalVariant, Mark } from '../../api/storage/journal.js';
import { newestOf, numberText, parseNumber } from '../replicated/snapshot-number.js';
import type { DaemonStatus } from './contracts.js';

export interface Member {
  readonly volume: string;
  /** What its claim asks for. */
  readonly variant: JournalVariant | undefined;
  readonly daemon: DaemonStatus | undefined;
}

export interface Copies {
  /** The nodes at which rounds arrive, best first. */
  readonly following: readonly string[];
  /** The nodes that have lost their copy, take none, or are no longer meant to have one. */
  readonly isUnfit: (node: string) => boolean;
}

export type Step =
  | { readonly type: 'alone'; readonly why: string }
  | { readonly type: 'begin'; readonly node: string }
  | { readonly type: 'end'; readonly why: string }
  /** Without a mark, the logs wait for their first round. */
  | { readonly type: 'log'; readonly node: string; readonly log: string; readonly mark: Mark | undefined };

/** A member that asks for none has one because another does: they fail over together. */
export const variantOf = (members: readonly Pick<Member, 'variant'>[]): JournalVariant | undefined =>
  (['safe', 'fast'] as const).find((one) => members.some(({ variant }) => variant === one));

export function planJournal(members: readonly Member[], { following, isUnfit }: Copies): Step {
  const sessions = members.flatMap(({ daemon }) => daemon?.session ?? []);
  const [first] = sessions;
  const variant = variantOf(members);
  const [node] = following.filter((one) => !isUnfit(one));
  if (!first) {
    if (!variant || members.some(({ daemon }) => !daemon)) return { type: 'alone', why: 'it has no journal' };
    return node === undefined ? { type: 'alone', why: 'no copy is up to date' } : { type: 'begin', node };
  }
  const trouble = sessions.find((one) => one.trouble !== undefined)?.trouble;
  if (trouble !== undefined) return { type: 'end', why: `its log to node ${first.node} has ended: ${trouble}` };
  if (isUnfit(first.node)) return { type: 'end', why: `node ${first.node} takes no copies` };
  const group = members.map(({ volume }) => volume).join();
  const isWhole =
    sessions.length === members.length &&
    sessions.every((one) => one.log === first.log && one.members.join() === group && one.variant === variant);
  if (!isWhole) return { type: 'end', why: 'its journal begins again' };
  const since = newestOf(sessions.flatMap((one) => parseNumber(one.since) ?? []));
  const isInSync = since && sessions.every((one) => one.since !== undefined && one.arrived !== undefined);
  const { log } = first;
  return {
    type: 'log',
    node: first.node,
    log,
    mark: isInSync ? { node: first.node, log, since: numberText(since) } : undefined,
  };
}
