/** The volumes' part of `ProtectedData`, for one term of the `controllers` role. */
import { withTimeout } from '../../../base/timeout.js';
import { errorText } from '../../../base/log.js';
import { ownValue } from '../../../base/own-value.js';
import { uuid } from '../../../base/random.js';
import type { Stored } from '../../../api/object.js';
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { isReady } from '../../../api/readiness.js';
import { NODES, PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { annotationOf, COPIES, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { settingsOf } from '../../../volumes/replicated/copy-homes.js';
import type { ClaimCopy, ClaimSource, DataScope, FollowedClaim, Pending, ProtectedData } from '../protection/data.js';
import { holderOf, reservedVolumeOf, volumeOfClaim } from './holders.js';
import type { Source } from './messages.js';
import { keepUnsent, promoteCopy } from './promotion.js';
import { VolumeRecords } from './records.js';
import { Standby, type StandbyDeps } from './standby.js';

const SWEEP_TIMEOUT_MS = 60_000;

const hasCopies = (volume: PersistentVolume) =>
  volume.spec?.csi?.driver === SKEIN_DRIVER && annotationOf(volume, COPIES) !== undefined;

const summaryOf = (results: readonly (readonly [claim: string, Pending])[]): Pending =>
  results.flatMap(([claim, pending]) => (pending === undefined ? [] : `claim ${claim}: ${pending}`)).at(0);

export class ProtectedVolumes implements Omit<ProtectedData, 'prefetch'> {
  private readonly deps: StandbyDeps;
  private readonly standbys = new Map<string, Standby>();
  /** By namespace and node: the claims whose snapshots the node was last instructed to keep. */
  private readonly swept = new Map<string, Map<string, string>>();

  constructor(deps: Omit<StandbyDeps, 'records'>) {
    this.deps = { ...deps, records: new VolumeRecords(deps.client) };
  }

  async offer(
    { namespace, link, epoch }: DataScope,
    claims: readonly Stored<PersistentVolumeClaim>[],
    isFinal: boolean,
  ) {
    const { client, random, records } = this.deps;
    await this.stopFollowing(namespace);
    const sources = new Map<string, ClaimSource>();
    const copied: { claim: string; volume: string; source: Source }[] = [];
    for (const claim of claims) {
      const { name } = claim.metadata;
      const volume = await (claim.spec?.volumeName ? volumeOfClaim : reservedVolumeOf)(client, claim);
      if (volume && hasCopies(volume)) {
        const source = { ...(await holderOf(client, volume)), syncMs: settingsOf(volume).syncMs };
        copied.push({ claim: name, volume: volume.metadata.name, source });
      } else if (volume ?? claim.status?.phase === 'Lost') {
        const why = `volumes of the class ${JSON.stringify(storageClassOf(claim))} have no copies`;
        sources.set(name, { type: 'uncopied', why: volume ? why : 'its PersistentVolume is lost' });
      } else sources.set(name, { type: 'unbound' });
    }
    const volumes = Object.fromEntries(copied.map(({ claim, volume }) => [claim, volume]));
    const { offer } = await records.change(namespace, ({ offer: before }) => {
      const final = (before?.epoch === epoch ? before.final : undefined) ?? uuid(random);
      return {
        offer: { clusterId: link.clusterId, epoch, volumes, ...(isFinal ? { final } : {}) },
        replaceable: Object.values(volumes),
      };
    });
    const final = offer?.final;
    for (const { claim, source } of copied) sources.set(claim, { type: 'copied', source: { ...source, final }, final });
    void this.sweep(namespace, new Map(copied.map(({ claim, source }) => [claim, [source.node]])));
    return sources;
  }

  async follow(scope: DataScope, claims: readonly FollowedClaim[]): Promise<ReadonlyMap<string, ClaimCopy>> {
    const { namespace } = scope;
    const standby = this.standbys.get(namespace) ?? new Standby(this.deps, namespace);
    this.standbys.set(namespace, standby);
    const { states, kept } = await standby.follow(scope, claims);
    if (kept) void this.sweep(namespace, kept);
    return states;
  }

  async promote(scope: DataScope, claims: readonly PersistentVolumeClaim[]): Promise<Pending> {
    const { records } = this.deps;
    await this.stopFollowing(scope.namespace);
    const { copies = {}, replaceable = [] } = await records.read(scope.namespace);
    const results = claims.map(async (claim) => {
      const { name = '' } = claim.metadata;
      const placement = ownValue(copies, name);
      return [name, placement && (await promoteCopy(this.deps, { scope, claim, placement, replaceable }))] as const;
    });
    const pending = summaryOf(await Promise.all(results));
    // From here on the volumes are newer than the copies. The final snapshots of an aborted move are void too.
    if (pending === undefined) await records.change(scope.namespace, () => ({ replaceable }));
    return pending;
  }

  async demote({ namespace, epoch }: DataScope, protectionId: string): Promise<Pending> {
    const { client, records } = this.deps;
    await records.change(namespace, ({ replaceable = [] }) => ({ replaceable }));
    const { items } = await client.list(PERSISTENTVOLUMECLAIMS, { namespace });
    const results = items.map(async (claim) => {
      const volume = claim.metadata.deletionTimestamp ? undefined : await volumeOfClaim(client, claim);
      // Others are never replaced.
      const isCopied = volume !== undefined && hasCopies(volume);
      return [
        claim.metadata.name,
        isCopied ? await keepUnsent(client, claim, epoch, protectionId) : undefined,
      ] as const;
    });
    return summaryOf(await Promise.all(results));
  }

  async release(namespace: string): Promise<Pending> {
    await this.stopFollowing(namespace);
    await this.deps.records.remove(namespace);
    await this.sweep(namespace, new Map());
    this.swept.delete(namespace);
    return undefined;
  }

  async stop(): Promise<void> {
    await Promise.all([...this.standbys.keys()].map((namespace) => this.stopFollowing(namespace)));
  }

  private async stopFollowing(namespace: string): Promise<void> {
    await this.standbys.get(namespace)?.stop();
    this.standbys.delete(namespace);
  }

  /** Tells each ready node whose share has changed which claims' snapshots it is to keep. Never rejects. */
  private async sweep(namespace: string, keepers: ReadonlyMap<string, readonly string[]>): Promise<void> {
    const { client, nodes, log } = this.deps;
    const sentClaims = this.swept.get(namespace) ?? new Map<string, string>();
    this.swept.set(namespace, sentClaims);
    const tell = async ({ metadata: { name } }: Stored<Node>) => {
      const claims = [...keepers].flatMap(([claim, names]) => (names.includes(name) ? claim : [])).sort();
      if (sentClaims.get(name) === claims.join()) return;
      sentClaims.set(name, claims.join());
      await withTimeout(this.deps.clock, SWEEP_TIMEOUT_MS, (late) => nodes(name, late).retain({ namespace, claims }));
    };
    const warn = (error: unknown) => log.warn('failed to delete unused copies', { namespace, error: errorText(error) });
    const { items } = await client.list(NODES, { resourceVersion: '0' }).catch((error: unknown) => {
      warn(error);
      return { items: [] };
    });
    const agents = items.filter((node) => isReady(node) && !isUpstreamKubelet(node.metadata.labels));
    await Promise.all(agents.map((node) => tell(node).catch(warn)));
  }
}
