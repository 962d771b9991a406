/**
 * Coordinates key rotations: any peer starts one and reports its progress, and the sequencer advances it by
 * `phases.ts`. All state is in the store and in the peers' reports, so a new sequencer just continues.
 */
import { rfc3339, type Cancel, type Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { uuid, type Random } from '../../base/random.js';
import { ApiError, isConflict, type Status } from '../../api/errors.js';
import { CA_HASH_ANNOTATION, type RotationOrder, type RotationStatus } from '../../api/skein/key-rotation.js';
import { NODES } from '../../api/resource.js';
import type { Client } from '../../client/client.js';
import { majorityState, withoutMajority } from '../../cluster/majority-state.js';
import {
  amendRotation,
  beginRotation,
  nextRotation,
  reportIn,
  stageIn,
  waitingFor,
  type Decision,
  type Observed,
  type PeerState,
} from './phases.js';
import {
  isRunning,
  needsAttention,
  readRotation,
  RESEAL_WRITE,
  ROTATION_OBJECT,
  rotationWrite,
  workersLeftOut,
  type Rotation,
} from './record.js';
import type { MembershipView } from '../../p2p/membership-view.js';
import type { Keyring } from '../../security/identity/keyring.js';
import type { Replica } from '../../store/replication/replica.js';
import { REVOKED_PEERS, type RevokedPeer } from '../../store/replication/revoked-peer.js';
import { ResourceObserver } from '../../store/resource-observer.js';
import { dependentsOf, keylessNodes, renewedKubelets } from './dependents.js';
import { parseOrder } from './order.js';

export interface CoordinatorDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly replica: Replica;
  readonly client: Pick<Client, 'patch'>;
  readonly membership: Pick<MembershipView, 'self' | 'members'>;
  readonly keyring: {
    readonly ca: Pick<Keyring['ca'], 'hash'>;
    readonly newest: Pick<Keyring['newest'], 'caCertPem'>;
  };
  readonly isOutgoing: (token: string) => boolean;
}

/** The check interval while a rotation runs or a peer has missed one, in milliseconds. */
const LOOK_MS = 500;
/** At most this many of the things that a rotation waits for are named. */
const MAX_NAMED = 20;
/** A change of a running rotation races with its progress. */
const ORDER_TRIES = 5;

const refusal = (message: string) => new ApiError(409, 'Conflict', message);

export class RotationCoordinator implements Service {
  readonly name = 'key-rotation-coordinator';
  private readonly observer: ResourceObserver;
  private cancel: Cancel | undefined;
  private isLooking = false;

  constructor(private readonly deps: CoordinatorDeps) {
    const { group, resource } = ROTATION_OBJECT;
    const changed = () => this.pace();
    this.observer = new ResourceObserver(
      this.name,
      deps.replica,
      [{ group, resource, reset: changed, changed }],
      deps.log,
    );
  }

  start(): Promise<void> {
    return this.observer.start();
  }

  async stop(): Promise<void> {
    await this.observer.stop();
    this.cancel?.();
  }

  async status(): Promise<RotationStatus> {
    const { replica, keyring } = this.deps;
    // Without a sequencer, this peer's local state has to suffice.
    await replica.barrier().catch(() => undefined);
    const rotation = readRotation(replica);
    const peers = this.peers();
    const revoked = replica.list(REVOKED_PEERS);
    const lastPeers = rotation && [...rotation.peers, ...rotation.missed];
    // Times of removal are whole seconds.
    const isSince = ({ revoked: at, metadata }: RevokedPeer) =>
      !rotation || Date.parse(at) > rotation.startedMs || lastPeers?.some(({ id }) => id === metadata.name);
    return {
      ...(rotation && { phase: rotation.phase, started: rfc3339(rotation.startedMs) }),
      peers: peers
        .filter(({ id }) => !isRunning(rotation) || rotation.peers.some((peer) => peer.id === id))
        .map(({ id, name, witness, report }) => {
          const stage = isRunning(rotation) ? stageIn(rotation, report) : undefined;
          return { id, name, ...(witness && { witness }), ...(stage && { stage }) };
        }),
      waitingFor: isRunning(rotation) ? this.waitingFor(rotation) : [],
      missed: rotation?.missed.map(({ name }) => name) ?? [],
      missedWorkers: workersLeftOut(replica, keyring.ca.hash),
      removedSince: revoked.filter(isSince).map(({ node }) => node),
    };
  }

  /** Starts a rotation, or changes the one in progress. Throws an `ApiError`. */
  async order(body: Buffer): Promise<RotationStatus> {
    const order = parseOrder(body);
    for (let tries = 1; ; tries++) {
      await this.deps.replica.barrier();
      const before = readRotation(this.deps.replica);
      const decision = this.decide(before, order);
      if (!decision.ok) throw refusal(decision.reason);
      try {
        await this.write(rotationWrite(before, decision.rotation));
        return await this.status();
      } catch (error) {
        if (!isConflict(error) || tries === ORDER_TRIES) throw error;
      }
    }
  }

  private decide(rotation: Rotation | undefined, order: RotationOrder): Decision {
    const { replica, keyring, membership, clock, random } = this.deps;
    const lacking = this.lackingMajority();
    if (lacking !== undefined) return { ok: false, reason: `${lacking}: keys are rotated only with one` };
    const known = { peers: this.peers(), nodes: keylessNodes(replica).map(({ metadata }) => metadata.name) };
    if (isRunning(rotation) === (order.peers !== undefined))
      return {
        ok: false,
        reason: isRunning(rotation) ? 'a key rotation is in progress' : 'no key rotation is in progress',
      };
    if (isRunning(rotation)) return amendRotation(rotation, order, known);
    const own = { id: uuid(random), self: membership.self.id, caHash: keyring.ca.hash, nowMs: clock.nowMs() };
    return beginRotation(order, { ...known, ...own });
  }

  private lackingMajority(): string | undefined {
    const { registry, view } = this.deps.replica;
    const state = majorityState(registry, view?.voters ?? []);
    return state.held ? undefined : withoutMajority(state);
  }

  private waitingFor(rotation: Rotation): string[] {
    const lacking = this.lackingMajority();
    const all = [
      ...(lacking === undefined ? [] : [`a majority: ${lacking}`]),
      ...waitingFor(rotation, this.observe(rotation)),
    ];
    return all.length > MAX_NAMED ? [...all.slice(0, MAX_NAMED), `${all.length - MAX_NAMED} more`] : all;
  }

  private peers(): PeerState[] {
    const members = new Map(this.deps.membership.members().map((member) => [member.id as string, member]));
    return (this.deps.replica.registry?.peers ?? []).map(({ id, name, witness }) => {
      const member = members.get(id);
      const alive = member !== undefined && member.liveness !== 'dead';
      return { id, name, ...(witness && { witness }), alive, report: member && reportIn(member.attributes) };
    });
  }

  private observe(rotation: Rotation): Observed {
    const { clock, replica, keyring, isOutgoing } = this.deps;
    const dependents = dependentsOf(rotation, { store: replica, caPem: keyring.newest.caCertPem, isOutgoing });
    return { nowMs: clock.nowMs(), peers: this.peers(), dependents };
  }

  private pace(): void {
    if (needsAttention(readRotation(this.deps.replica))) {
      this.cancel ??= this.deps.clock.interval(LOOK_MS, () => void this.look());
      return;
    }
    this.cancel?.();
    this.cancel = undefined;
  }

  private async look(): Promise<void> {
    const { replica, random, log } = this.deps;
    if (this.isLooking || replica.currentMode !== 'leading' || this.lackingMajority() !== undefined) return;
    const rotation = readRotation(replica);
    if (!rotation) return;
    this.isLooking = true;
    try {
      const observed = this.observe(rotation);
      const next = nextRotation(rotation, observed, uuid(random));
      if (next) await this.write(rotationWrite(rotation, next));
      else if (rotation.phase === 'retire' && observed.dependents.objects.length > 0) await this.write(RESEAL_WRITE);
      else await this.markRenewed(rotation, observed.dependents.nodes);
      if (next && next.phase !== rotation.phase) log.info('key rotation entered a phase', { phase: next.phase });
    } catch (error) {
      log.warn('the key rotation did not advance; trying again', { error: errorText(error) });
    } finally {
      this.isLooking = false;
    }
  }

  /** Noted on the Node, because CertificateSigningRequests are deleted after an hour. */
  private async markRenewed({ to }: Rotation, waiting: readonly string[]): Promise<void> {
    const { replica, keyring, client } = this.deps;
    if (waiting.length === 0) return;
    const patch = { metadata: { annotations: { [CA_HASH_ANNOTATION]: to } } };
    for (const name of renewedKubelets(replica, keyring.newest.caCertPem))
      if (waiting.includes(name)) await client.patch(NODES, '', name, 'merge', patch);
  }

  private async write(request: object): Promise<void> {
    const { code, body } = await this.deps.replica.write(uuid(this.deps.random), request);
    if (code >= 300) throw ApiError.fromStatus(body as Partial<Status>);
  }
}
