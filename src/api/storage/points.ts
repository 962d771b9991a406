/**
 * Points: kept snapshots to which the data of a claim can be rewound (ADR 84). A point is named by its time. This is
 * what nodes, peers and clients share of them. Pure.
 */
import { parseDuration } from '../duration.js';
import type { DeepReadonly, KubeObject } from '../object.js';
import { PROJECT_LABEL } from '../skein/compose-labels.js';
import { trashSource } from './trash.js';

/** On a claim or its StorageClass: `true`, `false`, or some of `updates=3,scheduled=9,keep=24h`. */
export const POINTS = 'volumes.skein.dev/points';
/** On a claim: the time of its last rewind, in milliseconds. The point of that time has what the rewind replaced. */
export const REWOUND = 'volumes.skein.dev/rewound';

export const PROJECT_DATA_PATH = '/skein/v1/project-data';

/** What a user may ask about the claims of one namespace, with the verb on claims that it needs. */
export const DATA_ACTIONS = {
  points: 'list',
  take: 'patch',
  changed: 'patch',
  rewind: 'delete',
  copy: 'delete',
  drop: 'delete',
  trash: 'list',
  restore: 'delete',
} as const;
export type DataAction = keyof typeof DATA_ACTIONS;

/** The peer has the deadline. */
export const dataRequest = (namespace: string, action: DataAction, body: object = {}) => ({
  method: 'POST',
  path: `${PROJECT_DATA_PATH}/${encodeURIComponent(namespace)}/${action}`,
  contentType: 'application/json',
  body: JSON.stringify(body),
  timeoutMs: 0,
});

/** `rewind`: the data that a rewind has replaced. */
export const POINT_CAUSES = ['scheduled', 'update', 'manual', 'rewind'] as const;
export type PointCause = (typeof POINT_CAUSES)[number];

export const CAUSE_TEXTS: Readonly<Record<PointCause, string>> = {
  scheduled: 'scheduled',
  update: 'before an update',
  manual: 'taken by hand',
  rewind: 'before a rewind',
};

export interface ListedPoint {
  readonly atMs: number;
  readonly cause: PointCause;
  /** The {@link versionMark} of the project's version that ran then; empty if no recorded one did. */
  readonly version: string;
  /** The room that only this point holds. */
  readonly bytes?: number | undefined;
}

export interface ClaimPoints {
  readonly claim: string;
  readonly uid: string;
  readonly createdMs: number;
  readonly project?: string | undefined;
  readonly rewoundMs?: number | undefined;
  /** The node that has the volume. Claims on one node have points of one instant, unless they are shared over NFS. */
  readonly node?: string | undefined;
  readonly isShared?: boolean;
  /** Oldest first. */
  readonly points: readonly ListedPoint[];
  /** Why it gets no new points. */
  readonly refusal?: string | undefined;
  /** The writer is lost, and the points are those of a copy. */
  readonly isCopy?: boolean;
  /** It can have points, but its node could not say which. */
  readonly isUnknown?: boolean;
  /** Its node is short of room, so the trash may erase replaced data early. */
  readonly isShort?: boolean;
  /** Its node takes no scheduled points unless it is told to, because they could halt a database there. */
  readonly isUnscheduled?: boolean;
}

/** The answer to `points`. Times come from the clock of the cluster, and never from the client's. */
export interface NamespacePoints {
  readonly nowMs: number;
  readonly claims: readonly ClaimPoints[];
}

export interface RewindTarget {
  readonly claim: string;
  readonly uid: string;
  readonly toMs: number;
  /** Its writer was lost already when the rewind was planned. */
  readonly isCopy?: boolean | undefined;
}

export const pointText = (atMs: number): string => new Date(atMs).toISOString();

/** Identifies a recorded version of a project by its time. */
export const versionMark = (time: string): string => ((Date.parse(time) || 0) / 1000).toString(36).slice(0, 12);

export interface PointSettings {
  /** How many points that were asked for are kept: by `up`, or by hand. */
  readonly updates: number;
  /** How many points are taken within {@link keepMs}. */
  readonly scheduled: number;
  readonly keepMs: number;
}

export const DEFAULT_POINTS: PointSettings = { updates: 3, scheduled: 9, keepMs: 86_400_000 };
export const MAX_POINTS: PointSettings = { updates: 10, scheduled: 30, keepMs: 90 * 86_400_000 };

export type PointChoice =
  /** `hasSchedule`: the user has said how many scheduled points there are. */
  | { readonly type: 'on'; readonly settings: PointSettings; readonly hasSchedule: boolean }
  | { readonly type: 'off' }
  /** No point is taken, and none expires: a typing error must not erase any. */
  | { readonly type: 'invalid'; readonly why: string };

export function parsePoints(text: string): PointChoice {
  if (text === 'false') return { type: 'off' };
  const settings = { ...DEFAULT_POINTS };
  for (const part of text === 'true' ? [] : text.split(',', 4)) {
    const [, key, given = ''] = /^(updates|scheduled|keep)=(.{1,32})$/.exec(part.trim()) ?? [];
    const value = (key === 'keep' ? parseDuration(given) : /^\d+$/.test(given) ? Number(given) : undefined) ?? NaN;
    if (key === 'keep' && value >= 1_000 && value <= MAX_POINTS.keepMs) settings.keepMs = value;
    else if ((key === 'updates' || key === 'scheduled') && value <= MAX_POINTS[key]) settings[key] = value;
    else {
      const most = `updates=${MAX_POINTS.updates},scheduled=${MAX_POINTS.scheduled},keep=90d`;
      return { type: 'invalid', why: `${POINTS} must be true, false, or settings of at most ${most}` };
    }
  }
  return { type: 'on', settings, hasSchedule: text.includes('scheduled=') };
}

type Annotated = Pick<DeepReadonly<KubeObject>, 'metadata'>;

/** The claim decides, then its class. Otherwise only the claims of Compose projects have points. */
export function pointsOf(claim: Annotated, storageClass: Annotated | undefined): PointChoice {
  const text = claim.metadata.annotations?.[POINTS] ?? storageClass?.metadata.annotations?.[POINTS];
  return parsePoints(text ?? String(claim.metadata.labels?.[PROJECT_LABEL] !== undefined));
}

/** The `dataSourceRef` of a claim that waits for a copy of a point. Every release lets such a claim wait. */
export const pointSource = ({ uid, toMs }: RewindTarget) => trashSource(`point-${uid}-${toMs}`);

/** The answer to `take` and `rewind`. */
export interface DataOutcome {
  /** The claims whose copies on other machines do not have the result yet. */
  readonly uncopied: readonly string[];
  readonly failures: readonly string[];
}
