/**
 * The work of a dormant standby: stores the home's objects, keeps its volumes copied, and records what a takeover would
 * lack.
 */
import { sameJson } from '../../../base/same-json.js';
import { badRequest, serviceUnavailable } from '../../../api/errors.js';
import { PROTECTIONS } from '../../../api/federation/protection.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { isName } from '../lease/lease-calls.js';
import { scopeOf, storedArrivals, type Context } from './context.js';
import type { ClaimCopy, ClaimSource, FollowedClaim } from './data.js';
import { claimsAmong } from './home-work.js';
import { fieldsOf, linesOf, MAX_OFFERED_CLAIMS, OBJECTS_METHOD, settingsOf, type Report } from './messages.js';
import { MAX_PARTS, saveBundle, unpack, type Bundle } from './objects/bundle.js';

/** The age of copies rises and falls; the highest of this many checks is shown. */
const AGES_KEPT = 4;

async function fetchBundle(context: Context): Promise<Bundle> {
  const { namespace, link } = scopeOf(context);
  const fetchPart = async (part: number) =>
    fieldsOf(await link.request(OBJECTS_METHOD, { namespace, id: context.state.id, part }));
  const { digest, parts: count, data } = await fetchPart(0);
  if (!isName(digest) || typeof count !== 'number' || count > MAX_PARTS)
    throw badRequest('the home sent malformed objects');
  const parts = [data];
  while (parts.length < count) {
    const next = await fetchPart(parts.length);
    if (next['digest'] !== digest) throw serviceUnavailable('the objects changed while they were copied');
    parts.push(next['data']);
  }
  return unpack(parts.map(String), digest);
}

function blockerOf(name: string, source: ClaimSource | undefined, copy: ClaimCopy | undefined): string[] {
  if (source?.type === 'unbound') return [];
  if (source?.type === 'uncopied') return [`volume ${name} has no copies: ${source.why}`];
  if (!source) return [`volume ${name} is not offered by the home, which sends at most ${MAX_OFFERED_CLAIMS}`];
  return copy?.ageMs === undefined ? [`volume ${name} has no copy yet${copy?.problem ? `: ${copy.problem}` : ''}`] : [];
}

export class StandbyWork {
  private claims: { readonly key: string; readonly list: readonly PersistentVolumeClaim[] } | undefined;
  private sources: ReadonlyMap<string, ClaimSource> = new Map();
  private ages: number[] = [];

  constructor(private readonly context: Context) {}

  /**
   * @param report of a home in this epoch, confirmed by its majority.
   * @param objectsAgeMs the most that the objects are behind when the next report arrives.
   * @param problems what the last rehearsal found.
   */
  async sync(report: Report, objectsAgeMs: number, problems: readonly string[]): Promise<void> {
    const { context } = this;
    const { client, clock } = context.environment;
    if (report.problem !== undefined) return this.stalled(report.problem);
    if (!report.claims) return;
    if (report.digest !== context.state.bundle?.digest) {
      const bundle = await saveBundle(client, context.namespace, await fetchBundle(context), context.state.bundle);
      await context.update({ bundle, complete: true });
    }
    this.sources = new Map(report.claims);
    const copies = await this.follow();
    const names = (await this.storedClaims()).map(({ metadata }) => metadata.name ?? '');
    const ageMs = Math.max(objectsAgeMs, ...[...copies.values()].map((copy) => copy?.ageMs ?? 0));
    this.ages = [...this.ages, Math.ceil(ageMs / 1000)].slice(-AGES_KEPT);
    const failing = [...copies].flatMap(([name, copy]) =>
      copy?.problem && copy.ageMs !== undefined ? [`volume ${name}: ${copy.problem}`] : [],
    );
    await context.update({
      readiness: {
        checkedAtMs: clock.nowMs(),
        ageSeconds: Math.max(...this.ages),
        blockers: linesOf(names.flatMap((name) => blockerOf(name, this.sources.get(name), copies.get(name)))),
        problems: linesOf([...failing, ...problems]),
        snapshots: [...copies].map(([name, copy]) => [name, copy?.snapshot ?? '']),
      },
    });
  }

  /** Takes over the original's settings. Resolves with whether they were current already. */
  async mirror({ settings }: Report): Promise<boolean> {
    const { environment, protection } = this.context;
    if (!settings || !protection.spec.copyOf || sameJson(settings, settingsOf(protection.spec))) return true;
    const { overrides: _, emptyClaims: __, maxDataAgeSeconds: ___, volumesMayDiverge: ____, ...own } = protection.spec;
    const updated = await environment.client.update(PROTECTIONS, { ...protection, spec: { ...own, ...settings } });
    // Fields of a newer version are dropped, and then nothing changes.
    return updated.metadata.resourceVersion === protection.metadata.resourceVersion;
  }

  /** While the home is silent, the copies stay as they are. */
  async keep(): Promise<void> {
    if (this.context.state.readiness?.snapshots.length) await this.follow();
  }

  /** The home has no such protection: its silence must not start anything here. */
  abandoned(): Promise<void> {
    return this.stalled(
      undefined,
      `the other cluster has ended the protection: run "skein unprotect ${this.context.namespace} --force" here`,
    );
  }

  /** Nothing new is copied, so the data keeps ageing. */
  private stalled(problem: string | undefined, blocker?: string): Promise<void> {
    const { state, environment } = this.context;
    const none = { checkedAtMs: environment.clock.nowMs(), ageSeconds: 0, snapshots: [], blockers: [problem ?? ''] };
    const before = state.readiness ?? none;
    return this.context.update({
      readiness: { ...before, problems: problem ? [problem] : [], blockers: blocker ? [blocker] : before.blockers },
    });
  }

  private async storedClaims(): Promise<readonly PersistentVolumeClaim[]> {
    const { state, protection } = this.context;
    const key = JSON.stringify([state.bundle?.digest, settingsOf(protection.spec)]);
    if (this.claims?.key !== key) {
      const all = claimsAmong((await storedArrivals(this.context)).accepted);
      this.claims = {
        key,
        list: all.filter(({ metadata }) => !protection.spec.emptyClaims?.includes(metadata.name ?? '')),
      };
    }
    return this.claims.list;
  }

  private async follow(): Promise<Map<string, ClaimCopy | undefined>> {
    const { context } = this;
    // A copy is dropped with its claim, and not because the home cannot send for the moment.
    const before = new Map(context.state.readiness?.snapshots);
    const followed = (await this.storedClaims()).flatMap((claim): FollowedClaim[] => {
      const source = this.sources.get(claim.metadata.name ?? '');
      if (source?.type === 'copied') return [{ claim, source: source.source }];
      return before.has(claim.metadata.name ?? '') ? [{ claim, source: undefined }] : [];
    });
    const copies = await context.data.follow(scopeOf(context), followed);
    return new Map(followed.map(({ claim: { metadata } }) => [metadata.name ?? '', copies.get(metadata.name ?? '')]));
  }
}
