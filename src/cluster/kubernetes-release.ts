/**
 * Which Kubernetes release the cluster serves: the newest that the builds of all registered peers have. It rises when
 * the last peer is upgraded, and falls again when a peer is rolled back or an older build joins. The data format does
 * not change with it.
 *
 * The peer registry has what each build announced last, so a peer that is switched off still counts. A sequencer of an
 * older build does not keep that up to date, so what members announce now counts as well.
 */
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import { gatedFieldsOf } from '../api/features/gated-fields.js';
import { NEWEST_MINOR, OLDEST_MINOR } from '../api/features/gates.js';
import { minorOf } from '../api/features/version.js';
import type { KubeObject } from '../api/object.js';
import { apiVersionOf } from '../api/resource.js';
import type { KindRegistry, ResourceInfo } from '../api/schema/registry.js';
import { addedIn } from '../api/schema/releases.js';
import { disabledSettingsOf } from '../api/strategy/disabled-fields.js';
import type { Client } from '../client/client.js';
import type { Member, MembershipView } from '../p2p/membership-view.js';
import type { ObjectReader } from '../store/object-store.js';
import { REGISTRY_OBJECT, type PeerRegistry } from '../store/replication/peer-registry.js';
import { ResourceObserver } from '../store/resource-observer.js';

export interface ReleaseState {
  readonly minor: number;
  /** Names of the peers that keep the cluster from serving this build's release. */
  readonly waitingFor: readonly string[];
}

export function releaseState(
  registry: Pick<PeerRegistry, 'peers'> | undefined,
  members: readonly Pick<Member, 'id' | 'name' | 'liveness' | 'attributes'>[],
): ReleaseState {
  const registered = (registry?.peers ?? []).filter(({ witness }) => !witness);
  // A witness announces no Kubernetes version.
  const announced = members
    .filter(({ liveness }) => liveness !== 'dead')
    .flatMap(({ id, name, attributes }) => {
      const minor = minorOf(attributes['version']);
      return minor === undefined ? [] : [{ id, name, minor }];
    });
  const recorded = registered.map(({ id, name, kubernetes = OLDEST_MINOR }) => ({ id, name, minor: kubernetes }));
  const lowest = Math.min(NEWEST_MINOR, ...[...recorded, ...announced].map(({ minor }) => minor));
  // An older sequencer does not record upgrades.
  const current = new Map([...recorded, ...announced].map((peer) => [peer.id, peer]));
  const older = [...current.values()].filter(({ minor }) => minor < NEWEST_MINOR);
  return { minor: Math.max(OLDEST_MINOR, lowest), waitingFor: older.map(({ id, name }) => name || id).toSorted() };
}

/** Newer kinds whose objects do no harm where they are ignored. Components make most of them. */
const HARMLESS_KINDS = new Set(['DeviceClass', 'IPAddress', 'ResourceSlice']);

function needOf(info: ResourceInfo, object: KubeObject, minor: number): string | undefined {
  const { namespace, name } = object.metadata;
  const subject = `${info.kind} ${namespace ? `${namespace}/` : ''}${name}`;
  if (addedIn(`${apiVersionOf(info)}/${info.resource}`) > minor) {
    const isDefaultRange = info.kind === 'ServiceCIDR' && name === 'kubernetes';
    return HARMLESS_KINDS.has(info.kind) || isDefaultRange ? undefined : subject;
  }
  const [setting] = disabledSettingsOf(info, object, minor);
  return setting && `${setting} of ${subject}`;
}

const storedKinds = (kinds: KindRegistry) => kinds.all().filter(({ custom, view }) => !custom && view === undefined);

/** The first stored object or field that a build with that release would ignore. Reads all built-in objects. */
export function firstUseAfter(
  minor: number,
  kinds: KindRegistry,
  store: Pick<ObjectReader, 'list'>,
): string | undefined {
  if (minor >= NEWEST_MINOR) return undefined;
  for (const info of storedKinds(kinds)) {
    for (const object of store.list(info)) {
      const need = needOf(info, object, minor);
      if (need !== undefined) return need;
    }
  }
  return undefined;
}

export interface KubernetesReleaseDeps {
  readonly log: Logger;
  readonly kinds: KindRegistry;
  readonly membership: Pick<MembershipView, 'members' | 'onChange'>;
  readonly store: ObjectReader & { readonly registry: PeerRegistry | undefined };
  readonly client: Pick<Client, 'updateStatus'>;
}

/** Keeps the kind registry at the cluster's release. To be started right after the store. */
export class KubernetesRelease implements Service {
  readonly name = 'kubernetes-release';
  private readonly follower: ResourceObserver;
  private ignore: (() => void) | undefined;

  constructor(private readonly deps: KubernetesReleaseDeps) {
    const follow = () => this.follow();
    const { group, resource } = REGISTRY_OBJECT;
    this.follower = new ResourceObserver(
      this.name,
      deps.store,
      [{ group, resource, reset: follow, changed: follow }],
      deps.log,
    );
  }

  get state(): ReleaseState {
    return releaseState(this.deps.store.registry, this.deps.membership.members());
  }

  start(): Promise<void> {
    this.ignore = this.deps.membership.onChange(() => this.follow());
    return this.follower.start();
  }

  stop(): Promise<void> {
    this.ignore?.();
    this.ignore = undefined;
    return this.follower.stop();
  }

  /** Returns the warnings for `skein status`. */
  warnings(): string[] {
    const { minor } = this.state;
    const use = firstUseAfter(minor, this.deps.kinds, this.deps.store);
    return use === undefined ? [] : [`${use} needs Kubernetes 1.${NEWEST_MINOR}: peers with an older build ignore it`];
  }

  /** Why a build with that release may not join; undefined when it may. */
  joinRefusal(minor = OLDEST_MINOR): string | undefined {
    // The cluster already has such a peer, so one more changes nothing.
    if (minor >= this.state.minor) return undefined;
    const use = firstUseAfter(minor, this.deps.kinds, this.deps.store);
    return use && `its build of skein has Kubernetes 1.${minor} and would ignore ${use}: upgrade it first`;
  }

  private follow(): void {
    const { kinds, log } = this.deps;
    const { minor, waitingFor } = this.state;
    const before = kinds.features.minor;
    if (minor === before) return;
    kinds.serve(minor);
    log.info('serving Kubernetes', { version: `1.${minor}`, waitingFor: waitingFor.join(', ') });
    if (minor < before) queueMicrotask(() => void this.removeNewerStatus());
  }

  /**
   * An older sequencer refuses strict patches of an object whose status has fields it does not know. Writing the status
   * drops them.
   */
  private async removeNewerStatus(): Promise<void> {
    const { kinds, store, client, log } = this.deps;
    for (const info of storedKinds(kinds).filter(({ subresources }) => subresources.has('status'))) {
      for (const { metadata } of store.list(info)) {
        if (this.ignore === undefined || kinds.features.minor === NEWEST_MINOR) return;
        const { namespace = '', name } = metadata;
        const object = store.get({ group: info.group, resource: info.resource, namespace, name });
        if (!object || gatedFieldsOf(info.schema, { status: object.status }, kinds.features.minor).length === 0)
          continue;
        // After a conflict, the winning writer has already written it.
        await client
          .updateStatus(info, object)
          .catch((error: unknown) => log.debug('a status keeps newer fields', { name, error: errorText(error) }));
      }
    }
  }
}
