/**
 * Fetches the images that {@link planHolds} gives this peer, by the rules and with the pull secrets of their pods, and
 * keeps the collector from removing them. What cannot be had is the node's fault `ImagesNotHeld`.
 *
 * It writes nothing to the cluster. At rest it lists the engine's images every five minutes, to notice those that have
 * gone. Workers hold nothing: they get only the images of their own pods, from the peers.
 */
import { isNotFound } from '../../api/errors.js';
import { isReady } from '../../api/readiness.js';
import { PERSISTENTVOLUMES, PODS, SECRETS } from '../../api/resource.js';
import { isPeerNode } from '../../api/skein/node-kinds.js';
import { annotationOf, claimNamesOf, COPIES, isSharedOverNfs, nodesOfVolume } from '../../api/storage/claims.js';
import type { Node, PersistentVolume, Pod, Secret } from '../../api/types/core-v1.js';
import type { Cancel } from '../../base/clock.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { sameJson } from '../../base/same-json.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../client/controller.js';
import { Informer } from '../../client/informer.js';
import type { Runtime } from '../runtime/runtime.js';
import { planHolds, usesOf, type Hold } from './hold-plan.js';
import type { ImageManager } from './image-manager.js';
import type { Credentials } from './pull-records.js';
import { pullSecretPlaces } from '../../api/skein/registry-logins.js';

export interface ImageHolderDeps extends ControllerDeps {
  readonly client: Client;
  /** Started by the caller. */
  readonly nodes: Informer<Node>;
  readonly images: Pick<ImageManager, 'ensure'>;
  readonly runtime: Pick<Runtime, 'listImages'>;
  readonly authsOf: (secrets: readonly Secret[], reference: string) => readonly Credentials[];
  /** Whether the disk can take images that no pod here needs yet. */
  readonly hasRoom: () => Promise<boolean>;
}

interface Held {
  /** Undefined until the image is here. */
  id?: string | undefined;
  failures: number;
  error?: string | undefined;
  /** When the next fetch is due; or, if it is not wanted any more, when it is let go. */
  dueMs: number;
  isWanted: boolean;
}

/** A rollout changes many pods at about the same time. */
const GATHER_MS = 500;
const CHECK_MS = 300_000;
/** An image stays for this long after its last pod, whose replacement may be on its way here. */
const LINGER_MS = 600_000;
const RETRY_MS = 10_000;
/** A pod that has ended meanwhile, or a peer that is restarting, is not worth a report. */
const REPORTED_FAILURES = 2;
/** The node's own pods pull first: they have three slots. */
const MAX_FETCHES = 2;
const BY_CLAIM = 'claim';

export class ImageHolder implements Service {
  readonly name = 'images/holder';
  /** By namespace and reference. */
  private readonly held = new Map<string, Map<string, Held>>();
  /** The namespaces with a fetch under way; and those that wait for one to end. */
  private readonly fetching = new Set<string>();
  private readonly waiting = new Set<string>();
  private readonly pods: Informer<Pod>;
  private readonly volumes: Informer<PersistentVolume>;
  private readonly controller: Controller;
  private readonly group: ServiceGroup;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: ImageHolderDeps,
    private readonly nodeName: string,
  ) {
    const { nodes } = deps;
    const claimOf = ({ spec }: PersistentVolume) => [`${spec?.claimRef?.namespace}/${spec?.claimRef?.name}`];
    this.pods = new Informer(deps, PODS);
    this.volumes = new Informer(deps, PERSISTENTVOLUMES, { indexes: { [BY_CLAIM]: claimOf } });
    this.controller = new Controller(deps, {
      name: 'image-holder',
      waitFor: [this.pods, this.volumes, nodes],
      subject: () => undefined,
      reconcile: (namespace) => Promise.resolve(this.reconcile(namespace)),
    });
    this.group = new ServiceGroup(this.name, [this.pods, this.volumes, this.controller], deps.log);
    const wake = (namespace: string | undefined) => {
      if (namespace) this.controller.queue.addAfter(namespace, GATHER_MS);
    };
    // A plan reads all pods of the namespace. A pod that has not run changes it only by keeping a held image.
    const ofPod = (pod: Pod | undefined) => {
      const held = this.held.get(pod?.metadata.namespace ?? '');
      return (pod ? usesOf(pod) : [])
        .filter(({ reference, hasRun }) => hasRun || held?.has(reference))
        .map(({ reference, hasRun }) => [reference, hasRun]);
    };
    this.pods.addHandler({
      onUpsert: (pod, before) => {
        if (!sameJson(ofPod(pod), ofPod(before))) wake(pod.metadata.namespace);
      },
      onDelete: (pod) => {
        if (ofPod(pod).length > 0) wake(pod.metadata.namespace);
      },
    });
    this.volumes.addHandler({
      onUpsert(volume, before) {
        if (annotationOf(volume, COPIES) !== (before && annotationOf(before, COPIES)))
          wake(volume.spec?.claimRef?.namespace);
      },
    });
    const wakeAll = () => new Set(this.pods.list().map(({ metadata }) => metadata.namespace)).forEach(wake);
    const ofNode = (node: Node | undefined) =>
      node && [node.metadata.labels, node.spec, isReady(node), isPeerNode(node)];
    nodes.addHandler({
      onUpsert: (node, before) => {
        if (!sameJson(ofNode(node), ofNode(before))) wakeAll();
      },
      onDelete: wakeAll,
    });
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(CHECK_MS, () => void this.check());
    return this.group.start();
  }

  /** Does not wait for a fetch, which may take minutes. */
  stop(): Promise<void> {
    this.cancel?.();
    return this.group.stop();
  }

  /** The ids of the images that are to stay. */
  ids(): Set<string> {
    return new Set([...this.held.values()].flatMap((all) => [...all.values()].flatMap(({ id }) => id ?? [])));
  }

  /** Notices images that are gone. Never rejects. */
  async check(): Promise<void> {
    const ids = this.ids();
    if (ids.size === 0) return;
    try {
      for (const { id } of await this.deps.runtime.listImages()) ids.delete(id);
    } catch (error) {
      return this.deps.log.debug('held images not checked', { error: errorText(error) });
    }
    for (const [namespace, all] of this.held)
      for (const one of all.values()) {
        if (one.id === undefined || !ids.has(one.id)) continue;
        one.id = undefined;
        this.controller.queue.add(namespace);
      }
  }

  private reconcile(namespace: string): ReconcileResult {
    const nowMs = this.deps.clock.monotonicMs();
    const copiesOf = (pod: Pod) =>
      claimNamesOf(pod)
        .flatMap((claim) => this.volumes.byIndex(BY_CLAIM, `${namespace}/${claim}`))
        .filter((one) => annotationOf(one, COPIES) && !isSharedOverNfs(one) && one.status?.phase !== 'Released')
        .flatMap(nodesOfVolume);
    const facts = { pods: this.pods.list(namespace), nodes: this.deps.nodes.list(), copiesOf };
    const { holds, awaited } = planHolds(this.nodeName, facts);
    const all = this.held.get(namespace) ?? new Map<string, Held>();
    const wanted = new Set(holds.map(({ reference }) => reference));
    for (const [reference, one] of all) {
      if (wanted.has(reference)) continue;
      if (one.isWanted || awaited.includes(reference))
        all.set(reference, { ...one, isWanted: false, dueMs: nowMs + LINGER_MS });
      if (one.id === undefined || (all.get(reference)?.dueMs ?? 0) <= nowMs) all.delete(reference);
    }
    for (const hold of holds) {
      const known = all.get(hold.reference);
      const one = known?.isWanted ? known : { id: known?.id, failures: 0, dueMs: nowMs, isWanted: true };
      all.set(hold.reference, one);
      if (one.id !== undefined || one.dueMs > nowMs) continue;
      if (this.fetching.has(namespace) || this.fetching.size >= MAX_FETCHES) this.waiting.add(namespace);
      else void this.fetch(namespace, hold, one);
    }
    if (all.size > 0) this.held.set(namespace, all);
    else this.held.delete(namespace);
    this.report();
    const next = [...all.values()].map(({ dueMs }) => dueMs - nowMs).filter((ms) => ms > 0);
    return next.length > 0 ? { requeueAfterMs: Math.min(...next) } : {};
  }

  /** Never rejects. */
  private async fetch(namespace: string, hold: Hold, one: Held): Promise<void> {
    this.fetching.add(namespace);
    const outcome = await this.bring(namespace, hold).catch((error: unknown) => ({
      error: errorText(error),
      afterMs: 0,
    }));
    if ('id' in outcome) Object.assign(one, { id: outcome.id, failures: 0, error: undefined });
    else {
      const dueMs = this.deps.clock.monotonicMs() + Math.max(outcome.afterMs, RETRY_MS);
      Object.assign(one, { failures: one.failures + 1, error: outcome.error, dueMs });
    }
    this.fetching.delete(namespace);
    // The others come first, so that one namespace's images do not keep theirs waiting.
    this.waiting.delete(namespace);
    for (const key of [...this.waiting, namespace]) this.controller.queue.add(key);
    this.waiting.clear();
  }

  private async bring(namespace: string, { reference, secrets: names, avoidsRegistry }: Hold) {
    const { client, images, authsOf, hasRoom } = this.deps;
    const secrets: Secret[] = [];
    for (const place of pullSecretPlaces(namespace, names))
      await client.get(SECRETS, place.namespace, place.name).then(
        (secret) => secrets.push(secret),
        (error: unknown) => (isNotFound(error) ? undefined : Promise.reject(error as Error)),
      );
    const isFull = !(await hasRoom());
    const result = await images.ensure({
      reference,
      namespace,
      policy: isFull ? 'Never' : 'IfNotPresent',
      avoidsRegistry,
      owner: `held-${namespace}`,
      auths: authsOf(secrets, reference),
      event: () => undefined,
    });
    if (result.ok) return { id: result.image.id };
    const error = isFull ? 'the disk is too full' : (result.message.split('code = Unknown desc = ').at(-1) ?? '');
    return { error, afterMs: result.retryAfterMs };
  }

  private report(): void {
    const missing = [...this.held].flatMap(([namespace, all]) =>
      [...all]
        .filter(([, { id, failures }]) => id === undefined && failures >= REPORTED_FAILURES)
        .map(([reference, { error = '' }]) => `${reference.split('@', 1)[0]} of ${namespace}: ${error.slice(0, 200)}`),
    );
    const more = missing.length > 1 ? ` (and ${missing.length - 1} more)` : '';
    this.deps.faults?.set('ImagesNotHeld', missing.length > 0 ? `${missing.toSorted()[0]}${more}` : undefined);
  }
}
