/**
 * The problems that only one peer can notice, because they are about its own connections. Each peer publishes them with
 * its heartbeats, so every peer lists them, and nothing is written to the store.
 */
import type { PeerWarnings } from '../api/problems/peer.js';
import { oneLine, someOf } from '../api/problems/text.js';
import type { Clock } from '../base/clock.js';
import { isRecord } from '../base/is-record.js';
import { subscription, type Service } from '../base/lifecycle.js';
import { sameJson } from '../base/same-json.js';
import type { Member } from '../p2p/membership-view.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';

const ATTRIBUTE = 'noticed';
const RULES = ['PodsUnreachable', 'PeerUnconnected', 'PeerRefused'] as const;
type Noticed = Partial<Record<(typeof RULES)[number], readonly string[]>>;

export const PUBLISH_MS = 5_000;
/** For the causes of each rule. All attributes of a peer together are limited to 4 KiB. */
const MAX_RULE_BYTES = 400;
const MAX_CAUSE_BYTES = 200;

function shortened(cause: string): string {
  let text = oneLine(cause, MAX_CAUSE_BYTES);
  while (Buffer.byteLength(text) > MAX_CAUSE_BYTES) text = text.slice(0, -1);
  return text;
}

/** Undefined if there is nothing to tell. */
function toPublish(all: readonly PeerWarnings[]): Noticed | undefined {
  const entries = RULES.map((rule) => {
    let bytes = 0;
    const causes = all.flatMap((one) => one[rule] ?? []).map(shortened);
    return [rule, causes.sort().filter((cause) => (bytes += Buffer.byteLength(cause)) <= MAX_RULE_BYTES)] as const;
  }).filter(([, causes]) => causes.length > 0);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

export function publishNoticed(
  clock: Clock,
  mesh: Pick<PeerMesh, 'setAttribute'>,
  warnings: () => readonly PeerWarnings[],
): Service {
  return subscription('noticed-problems', () => {
    let published: Noticed | undefined;
    return clock.interval(PUBLISH_MS, () => {
      const noticed = toPublish(warnings());
      if (sameJson(noticed, published)) return;
      mesh.setAttribute(ATTRIBUTE, noticed);
      published = noticed;
    });
  });
}

function causesOf({ attributes }: Member, rule: string): string[] {
  const noticed = attributes[ATTRIBUTE];
  const causes: unknown = isRecord(noticed) ? noticed[rule] : undefined;
  return Array.isArray(causes) ? causes.filter((cause) => typeof cause === 'string') : [];
}

/** What the other living peers have noticed, and this one has not. A cause that several report is listed once. */
export function noticedByOthers(others: readonly Member[], own: readonly PeerWarnings[]): PeerWarnings {
  const living = others.filter(({ liveness }) => liveness !== 'dead');
  const entries = RULES.map((rule) => {
    const known = new Set(own.flatMap((one) => one[rule] ?? []).map(shortened));
    const reporters = new Map<string, string[]>();
    for (const member of living) {
      for (const cause of causesOf(member, rule).filter((one) => !known.has(one)))
        reporters.set(cause, [...(reporters.get(cause) ?? []), member.name]);
    }
    return [rule, [...reporters].map(([cause, names]) => `as seen from ${someOf(names, 3)}: ${cause}`)] as const;
  });
  return Object.fromEntries(entries);
}
