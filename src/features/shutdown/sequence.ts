/**
 * The steps of an orderly shutdown (ADR 61): announce it, stop the pods, release the volumes, and stay while other
 * nodes need this one.
 *
 * Every wait has a deadline within the budget. Pods are stopped by the kubelet alone, so that works without the API.
 */
import { isConflict, isNotFound } from '../../api/errors.js';
import { isMarkedByWorker, isShuttingDown, maintenanceOf } from '../../api/skein/maintenance.js';
import { KUBELET_LABEL } from '../../api/skein/node-kinds.js';
import { keyOf, type Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { PERSISTENTVOLUMES, PODS } from '../../api/resource.js';
import { claimNamesOf } from '../../api/storage/claims.js';
import type { Node, PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { waitAtMost } from '../../base/at-most.js';
import { errorText } from '../../base/log.js';
import { TenantWork } from '../../client/tenant-work.js';
import { NOT_READY } from '../../control/controllers/nodelifecycle/plan.js';
import { graceOf } from '../../node/kubelet/plan.js';
import { VOLUME_RENEW_MS } from '../../volumes/replicated/lease-plan.js';
import { markAway } from './node-marks.js';
import type { ShutdownDeps, ShutdownParts, ShutdownSettings } from './parts.js';
import { deadlinesOf, fateOf, graceSecondsWithin, isCritical, type Situation } from './plan.js';

const POLL_MS = 100;
const FROZEN_POLL_MS = 1_000;
/** How long after the budget the machine is expected back. */
const BOOT_MS = 10 * 60_000;
/** Machines that are shut down together learn of each other in this time, and so move no pods to each other. */
const COMPANY_MS = 1_000;
/** How long a pod's fate, or the news of a released Lease, may wait for the API. */
const LOOKUP_MS = 2_000;
/** How long other nodes get to take over roles, pods and volumes. */
const TAKEOVER_MS = 10_000;
/** The most names in the text of one problem. */
const MAX_NAMES = 5;

/** Kubernetes' words for a pod that a shutdown has ended. */
const TERMINATED = {
  reason: 'Terminated',
  message: 'Pod was terminated in response to imminent node shutdown.',
  disruption: true,
};

export class Shutdown {
  private readonly beganMs: number;
  private readonly tenants: TenantWork;
  private readonly problems: string[] = [];
  /** The uids of the pods that were deleted, and the names of their volumes. */
  private readonly moved = { pods: new Set<string>(), volumes: new Set<string>() };

  constructor(
    private readonly deps: ShutdownDeps,
    private readonly parts: ShutdownParts,
    private readonly settings: ShutdownSettings,
  ) {
    this.beganMs = deps.clock.monotonicMs();
    this.tenants = new TenantWork(deps, 'shutdown');
  }

  /** Returns what could not be done, in words. */
  async run(): Promise<readonly string[]> {
    const { log } = this.deps;
    const { kubelet } = this.parts;
    const { shutdownSeconds } = this.settings;
    log.info('the machine shuts down', { budgetSeconds: shutdownSeconds });
    kubelet.close();
    const deadlines = deadlinesOf(shutdownSeconds * 1000, kubelet.list().some(isCritical));
    await this.announce(deadlines.notice);
    const announcedMs = this.elapsedMs;
    const pods = kubelet.list();
    await this.stopPods(
      pods.filter((pod) => !isCritical(pod)),
      deadlines.ordinaryPods,
    );
    await this.stopPods(pods.filter(isCritical), deadlines.criticalPods);
    this.note('these pods had not stopped', pods.filter((pod) => !kubelet.isAtRest(pod)).map(keyOf));
    await this.releaseVolumes(deadlines.end);
    await this.until(() => this.isTakenOver(), Math.min(this.elapsedMs + TAKEOVER_MS, deadlines.end));
    const changedMs = this.moved.volumes.size > 0 ? this.elapsedMs : announcedMs;
    await this.until(() => !this.isNeededForMajority(changedMs) && !this.awaitsFinalCopy(), deadlines.end);
    this.noteVolumes();
    for (const problem of this.problems) log.warn(`the shutdown is incomplete: ${problem}`);
    const { moved, elapsedMs } = this;
    log.info('ready for the shutdown', { pods: pods.length, moved: moved.pods.size, tookMs: Math.round(elapsedMs) });
    return this.problems;
  }

  /** A node that is not ready gets no new pods and loses its load balancer addresses. The next start undoes that. */
  private async announce(deadlineMs: number): Promise<void> {
    const { clock, log } = this.deps;
    const { registration, roles, nodes } = this.parts;
    const { nodeName, shutdownSeconds } = this.settings;
    const marked = markAway(this.deps, nodeName, clock.nowMs() + shutdownSeconds * 1000 + BOOT_MS).catch(
      (error: unknown) => log.warn('cannot mark the Node as away on purpose', { error: errorText(error) }),
    );
    // The mark comes first, so that no alert sees a failure in between.
    await waitAtMost(clock, deadlineMs / 2, marked);
    registration.reportShutdown();
    roles?.decline();
    const isTainted = () => nodes.get('', nodeName)?.spec?.taints?.some(({ key }) => key === NOT_READY) === true;
    const isLast = () => !this.others.some(isReady);
    await this.until(() => isLast() || isTainted(), deadlineMs);
    // Roles change hands meanwhile, which delays the reports of other machines as much as this one's.
    const heardMs = this.elapsedMs + COMPANY_MS;
    await this.until(() => isLast() || (this.elapsedMs >= heardMs && !this.others.some(isAnnouncing)), deadlineMs);
  }

  private async stopPods(pods: readonly Stored<Pod>[], deadlineMs: number): Promise<void> {
    const { kubelet } = this.parts;
    const bound = await this.boundVolumes(Math.min(LOOKUP_MS, (deadlineMs - this.elapsedMs) / 4));
    const running = kubelet.running().filter(({ containers }) => containers.some(({ state }) => state === 'running'));
    const uids = new Set(running.map(({ pod }) => pod.metadata.uid));
    const cluster = { others: this.others, hasMajority: this.hasMajority };
    for (const pod of pods) {
      const found = claimNamesOf(pod).map((name) => bound.get(`${pod.metadata.namespace}/${name}`));
      const volumes = found.every((volume) => volume !== undefined) ? found : undefined;
      this.stopPod(pod, { ...cluster, volumes, isRunning: uids.has(pod.metadata.uid) }, deadlineMs);
    }
    const haveStopped = () => pods.every((pod) => kubelet.isAtRest(pod));
    while (!haveStopped() && this.elapsedMs < deadlineMs) {
      await this.killFrozen(deadlineMs);
      await this.until(haveStopped, Math.min(this.elapsedMs + FROZEN_POLL_MS, deadlineMs));
    }
  }

  /** A volume's Lease may run out at any time, and always does on the last machine. */
  private async killFrozen(deadlineMs: number): Promise<void> {
    const { clock, log } = this.deps;
    const killed = this.parts.volumes.leases
      .killFrozen()
      .catch((error: unknown) => log.warn('cannot kill frozen containers', { error: errorText(error) }));
    await waitAtMost(clock, deadlineMs - this.elapsedMs, killed);
  }

  private stopPod(pod: Stored<Pod>, situation: Situation, deadlineMs: number): void {
    const { kubelet } = this.parts;
    const unmovable = { ...situation, volumes: undefined };
    const fate = this.tenants.run(pod.metadata.namespace, () => fateOf(pod, situation)) ?? fateOf(pod, unmovable);
    const graceSeconds = graceSecondsWithin(deadlineMs - this.elapsedMs);
    if (fate === 'fail') kubelet.evict(pod, TERMINATED);
    // A container may be starting at this moment, which only the kubelet can tell.
    const failsIfRunning = fateOf(pod, { ...unmovable, isRunning: true }) === 'fail';
    kubelet.suspend(pod, { graceSeconds, ...(failsIfRunning ? { verdict: TERMINATED } : {}) });
    if (fate === 'move') void this.move(pod, situation.volumes ?? [], Math.min(graceOf(pod), graceSeconds));
  }

  /** A pod that cannot be deleted stays suspended. */
  private async move(
    pod: Stored<Pod>,
    volumes: readonly Stored<PersistentVolume>[],
    gracePeriodSeconds: number,
  ): Promise<void> {
    const { namespace, name, uid } = pod.metadata;
    try {
      await this.deps.client.delete(PODS, namespace, name, { gracePeriodSeconds, preconditions: { uid } });
      this.moved.pods.add(uid);
      for (const { metadata } of volumes) this.moved.volumes.add(metadata.name);
    } catch (error) {
      if (isNotFound(error) || isConflict(error)) return;
      this.deps.log.warn('cannot move a pod; it stays on this node', { pod: keyOf(pod), error: errorText(error) });
    }
  }

  /** Returns volumes by the key of their claim. It reads this machine's copy, so a pod's claims cost no request. */
  private async boundVolumes(withinMs: number): Promise<ReadonlyMap<string, Stored<PersistentVolume>>> {
    const { client, clock, log } = this.deps;
    let volumes: readonly Stored<PersistentVolume>[] = [];
    const reading = client.list(PERSISTENTVOLUMES, { resourceVersion: '0' }).then(
      ({ items }) => (volumes = items),
      (error: unknown) => log.warn('cannot read the volumes, so their pods stay', { error: errorText(error) }),
    );
    await waitAtMost(clock, Math.max(POLL_MS, withinMs), reading);
    const bound = volumes.filter(({ status }) => status?.phase === 'Bound');
    return new Map(bound.map((one) => [`${one.spec?.claimRef?.namespace}/${one.spec?.claimRef?.name}`, one]));
  }

  /** The replicator sends the final copy of a volume that no pod uses, and then releases its Lease. */
  private async releaseVolumes(deadlineMs: number): Promise<void> {
    const { leases, servesNfs } = this.parts.volumes;
    await this.until(() => !servesNfs(), deadlineMs);
    await this.until(() => !this.hasMajority || !this.ownVolumes.some((volume) => leases.isHeld(volume)), deadlineMs);
    const seenMs = Math.min(this.elapsedMs + LOOKUP_MS, deadlineMs);
    await this.until(() => !this.hasMajority || this.ownVolumes.length === 0, seenMs);
  }

  private noteVolumes(): void {
    const { leases } = this.parts.volumes;
    // The last machine of a cluster has nobody to hand a volume to, which matters only if there are older copies.
    const isMissed = (volume: string) => this.others.some(isReady) || leases.homesOf(volume).length > 1;
    this.note('these volumes were not handed over', this.ownVolumes.filter(isMissed));
    this.note('no other machine has the last writes of these volumes', leases.undelivered());
  }

  /** Whether a node that shuts down too has yet to release a volume of which this one has a copy. */
  private awaitsFinalCopy(): boolean {
    const { nodes, volumes } = this.parts;
    const { nodeName } = this.settings;
    const isAwaited = ([volume, holder]: readonly [string, string]) =>
      holder !== nodeName && isShuttingDown(nodes.get('', holder)) && volumes.leases.homesOf(volume).includes(nodeName);
    return this.hasMajority && [...volumes.leases.holders()].some(isAwaited);
  }

  /** The other of two peers can recreate a StatefulSet's pod and take its volume only while this one votes. */
  private isTakenOver(): boolean {
    const { kubelet, volumes, roles } = this.parts;
    if (!this.others.some(isReady)) return true;
    if (roles?.holdsAny() && this.others.some((node) => isReady(node) && !isWorker(node))) return false;
    if (kubelet.list().some(({ metadata }) => this.moved.pods.has(metadata.uid))) return false;
    const holders = volumes.leases.holders();
    return !roles || !this.hasMajority || [...this.moved.volumes].every((volume) => holders.get(volume) !== '');
  }

  /**
   * Leases change only with a majority. A node that shuts down too needs it to release its volumes, and any other needs
   * one more renewal: to record that the copies on this machine are outdated, or, as the other of two peers, that it
   * keeps a volume without a majority.
   */
  private isNeededForMajority(changedMs: number): boolean {
    const { nodes, volumes, roles } = this.parts;
    if (!roles?.hasMajority()) return false;
    const isFresh = this.elapsedMs - changedMs < 2 * VOLUME_RENEW_MS;
    return [...volumes.leases.holders().values()]
      .filter((holder) => holder !== this.settings.nodeName)
      .map((holder) => nodes.get('', holder))
      .some((node) => isShuttingDown(node) || (isFresh && isReady(node)));
  }

  private note(what: string, names: readonly string[]): void {
    if (names.length === 0) return;
    const more = names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : '';
    this.problems.push(`${what}: ${names.slice(0, MAX_NAMES).join(', ')}${more}`);
  }

  private async until(isDone: () => boolean, deadlineMs: number): Promise<void> {
    while (!isDone() && this.elapsedMs < deadlineMs)
      await this.deps.clock.sleep(Math.min(POLL_MS, deadlineMs - this.elapsedMs));
  }

  private get elapsedMs(): number {
    return this.deps.clock.monotonicMs() - this.beganMs;
  }

  /** The volumes whose Lease names this node. */
  private get ownVolumes(): string[] {
    return [...this.parts.volumes.leases.holders()].flatMap(([volume, node]) =>
      node === this.settings.nodeName ? volume : [],
    );
  }

  private get others(): Node[] {
    return this.parts.nodes.list().filter(({ metadata }) => metadata.name !== this.settings.nodeName);
  }

  /** A worker does not know. */
  private get hasMajority(): boolean {
    return this.parts.roles?.hasMajority() ?? true;
  }
}

/** A peer that has marked its shutdown is about to report that it is not ready. */
const isAnnouncing = (node: Node): boolean =>
  isReady(node) && maintenanceOf(node)?.reason === 'shutdown' && !isMarkedByWorker(node);

/** Workers and Kubernetes' own kubelets take no roles. */
const isWorker = ({ metadata }: Node): boolean => metadata.labels?.[KUBELET_LABEL] !== undefined;
