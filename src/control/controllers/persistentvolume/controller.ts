/**
 * Binds claims and volumes to each other, as upstream's persistentvolume-controller does.
 *
 * A binding is written in upstream's order (the volume's claimRef, its phase, the claim's volumeName, its phase), so that another
 * holder of the role, or an upstream tool, finds a state it knows at every step. Each write carries the version it is based on: two
 * claims that want one volume, or a cache that is behind, end in a conflict and another look.
 */
import { forgetOldest } from '../../../base/oldest-first.js';
import { sameJson } from '../../../base/same-json.js';
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { newestDefault } from '../../../api/default-object.js';
import { keyOf, splitKey, type KubeObject } from '../../../api/object.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, STORAGECLASSES } from '../../../api/resource.js';
import {
  allowsNode,
  ANNOTATION,
  annotationOf,
  claimNamesOf,
  DATA_FINALIZER,
  nodesOfVolume,
  isFullyBound,
} from '../../../api/storage/claims.js';
import { VOLUME_RETAINED } from '../../../api/storage/reclaim.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { bindClaim, bindVolume, setPhase, unbind } from './binding.js';
import { planClaim, type ClaimStep, type ClaimView, type ClaimEvent } from './claim-plan.js';
import { STORAGE_CLASSES } from './classes.js';
import { setClaimDeleted, volumesOfClaim, waitForMajority } from './reclaim.js';
import { planVolume } from './volume-plan.js';
import { isReady } from '../../../api/readiness.js';

const CLASSES_KEY = 'classes';
const CLAIM = 'claim ';
const VOLUME = 'volume ';
const DEFAULT_CLASS = [
  'storageclass.kubernetes.io/is-default-class',
  'storageclass.beta.kubernetes.io/is-default-class',
];
/** What still holds is said again after so long: Events expire. */
const REPEAT_MS = 5 * 60_000;
const MAX_DELETED_CLAIMS = 4_096;

export function persistentVolumeController(deps: SharedDeps): Controller {
  const { client, clock, random } = deps;
  const events = deps.events('persistentvolume-controller');
  const claims = deps.informers.of<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS);
  const volumes = deps.informers.of<PersistentVolume>(PERSISTENTVOLUMES);
  const classes = deps.informers.of<StorageClass>(STORAGECLASSES);
  const pods = deps.informers.of<Pod>(PODS);
  const nodes = deps.informers.of<Node>(NODES);
  const controller = new Controller(deps, {
    name: 'persistentvolume-binder',
    waitFor: [claims, volumes, classes, pods, nodes],
    subject: (key) =>
      key.startsWith(VOLUME) ? volumes.subject(key.slice(VOLUME.length)) : claims.subject(key.slice(CLAIM.length)),
    reconcile,
  });
  const { queue } = controller;
  /** What was last said of a claim, by key; as many as there are claims that wait. */
  const said = new Map<string, { readonly message: string; readonly atMs: number }>();
  /**
   * By uid, the volume that each recently deleted claim named. This covers a claim that went before its volume recorded
   * the deletion: somebody removed its finalizer, or the volume was still being provisioned.
   */
  const deletedClaims = new Map<string, string>();
  const addClaim = (key: string) => queue.add(`${CLAIM}${key}`);
  const addVolume = (name: string) => queue.add(`${VOLUME}${name}`);
  const addUnbound = () => {
    for (const claim of claims.list()) if (!isFullyBound(claim)) addClaim(keyOf(claim));
  };

  queue.add(CLASSES_KEY);
  claims.addHandler({
    onUpsert: (claim, previous) => {
      addClaim(keyOf(claim));
      if (previous && previous.metadata.uid !== claim.metadata.uid) onClaimGone(previous);
      else if (previous?.spec?.volumeName) addVolume(previous.spec.volumeName);
      if (!claim.metadata.deletionTimestamp) deletedClaims.delete(claim.metadata.uid ?? '');
      if (claim.spec?.volumeName) addVolume(claim.spec.volumeName);
    },
    onDelete: (claim) => {
      said.delete(keyOf(claim));
      onClaimGone(claim);
    },
  });
  volumes.addHandler({
    onUpsert: (volume) => {
      addVolume(volume.metadata.name ?? '');
      const { claimRef } = volume.spec ?? {};
      if (claimRef) addClaim(keyOf({ metadata: claimRef as KubeObject['metadata'] }));
      else addUnbound();
    },
    onDelete: ({ spec }) => {
      if (spec?.claimRef) addClaim(keyOf({ metadata: spec.claimRef as KubeObject['metadata'] }));
    },
  });
  classes.addHandler({ onUpsert: addUnbound, onDelete: () => queue.add(CLASSES_KEY) });
  pods.addHandler({
    onUpsert: (pod, previous) => {
      if (previous && previous.spec?.nodeName === pod.spec?.nodeName) return;
      const { namespace = '' } = pod.metadata;
      for (const name of claimNamesOf(pod)) {
        const claim = claims.get(namespace, name);
        if (claim && !isFullyBound(claim)) addClaim(keyOf(claim));
      }
    },
  });
  nodes.addHandler({
    onUpsert: (node, previous) => {
      const isKnown = previous && isFit(previous) && sameJson(previous.metadata.labels, node.metadata.labels);
      if (isFit(node) && !isKnown) addUnbound();
    },
    onDelete: () => {
      for (const { metadata } of volumes.list()) addVolume(metadata.name ?? '');
    },
  });

  function onClaimGone(claim: PersistentVolumeClaim): void {
    const { uid, deletionTimestamp } = claim.metadata;
    if (uid && deletionTimestamp) deletedClaims.set(uid, claim.spec?.volumeName ?? '');
    forgetOldest(deletedClaims, MAX_DELETED_CLAIMS);
    for (const { metadata } of volumesOfClaim(volumes, claim)) addVolume(metadata.name ?? '');
  }

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    if (key === CLASSES_KEY) return ensureClasses();
    if (key.startsWith(VOLUME)) return reconcileVolume(key.slice(VOLUME.length));
    return reconcileClaim(key.slice(CLAIM.length));
  }

  async function ensureClasses(): Promise<void> {
    for (const wanted of STORAGE_CLASSES) {
      if (classes.get('', wanted.metadata.name ?? '')) continue;
      try {
        await client.create<StorageClass>(STORAGECLASSES, wanted);
      } catch (error) {
        if (!isAlreadyExists(error)) throw error;
      }
    }
  }

  async function reconcileClaim(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const claim = claims.get(namespace, name);
    if (!claim || (claim.metadata.deletionTimestamp && !isFullyBound(claim))) return;
    const step = planClaim(claim, viewOf(claim));
    if (step.type !== 'bind' && 'said' in step && step.said) tell(claim, step.said);
    await execute(claim, step);
    if (step.type === 'wait' || step.type === 'provision') return { requeueAfterMs: REPEAT_MS };
    said.delete(key);
  }

  function tell(claim: PersistentVolumeClaim, { type, reason, message }: ClaimEvent): void {
    const key = keyOf(claim);
    const before = said.get(key);
    const now = clock.monotonicMs();
    if (before?.message === message && now - before.atMs < REPEAT_MS) return;
    said.set(key, { message, atMs: now });
    events.event({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...claim }, type, reason, message);
  }

  async function execute(claim: PersistentVolumeClaim, step: ClaimStep): Promise<void> {
    switch (step.type) {
      case 'bind': {
        const volume = await bindVolume(client, step.volume, claim);
        await bindClaim(client, claim, volume);
        return;
      }
      case 'lost':
        return setPhase(client, claim, 'Lost');
      case 'wait':
        return setPhase(client, claim, 'Pending');
      case 'classify':
        await client.update<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS, {
          ...claim,
          spec: { ...claim.spec, storageClassName: step.className },
        });
        return;
      case 'select':
        return annotate(claim, { [ANNOTATION.selectedNode]: step.node });
      case 'provision':
        await annotate(claim, {
          [ANNOTATION.provisioner]: step.provisioner,
          [ANNOTATION.betaProvisioner]: step.provisioner,
        });
    }
  }

  async function annotate(claim: PersistentVolumeClaim, annotations: Readonly<Record<string, string>>): Promise<void> {
    const missing = Object.entries(annotations).some(([key, value]) => annotationOf(claim, key) !== value);
    if (!missing) return;
    await client.update<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS, {
      ...claim,
      metadata: { ...claim.metadata, annotations: { ...claim.metadata.annotations, ...annotations } },
    });
  }

  function viewOf(claim: PersistentVolumeClaim): ClaimView {
    const { namespace = '', name = '' } = claim.metadata;
    return {
      volumes: () => volumes.list(),
      volume: (wanted) => volumes.get('', wanted),
      storageClass: (wanted) => classes.get('', wanted),
      defaultClass: () => newestDefault(classes.list(), DEFAULT_CLASS)?.metadata.name,
      consumer: () => {
        const users = pods.byIndex(BY_NAMESPACE, namespace).filter((pod) => claimNamesOf(pod).includes(name));
        const living = users.filter(({ metadata }) => !metadata.deletionTimestamp);
        return living.find(({ spec }) => spec?.nodeName) ?? living[0];
      },
      anyNode: (storageClass) => {
        const ready = nodes.list().filter((node) => isFit(node) && allowsNode(storageClass, node.metadata.labels));
        return ready.length === 0 ? undefined : ready[random.int(ready.length)]?.metadata.name;
      },
    };
  }

  async function reconcileVolume(name: string): Promise<ReconcileResult | void> {
    const volume = volumes.get('', name);
    if (!volume) return;
    const { claimRef } = volume.spec ?? {};
    const claim = claimRef && claims.get(claimRef.namespace ?? '', claimRef.name ?? '');
    const named = deletedClaims.get(claimRef?.uid ?? '');
    const sawDeletion = named === '' || named === name;
    const step = planVolume(volume, claim, { isOrphaned: hasLostAllNodes(volume), sawDeletion });
    switch (step.type) {
      case 'none':
        return;
      case 'ask-claim':
        if (claim) addClaim(keyOf(claim));
        return;
      case 'unbind':
        return unbind(client, volume);
      case 'forget':
        return forget(volume);
      case 'mark':
      case 'unmark':
        return setClaimDeleted(client, volume, step.type === 'mark');
      case 'release':
        if (claimRef && (await isThere(claimRef))) return;
        if (!(await deps.majority.confirm())) return waitForMajority(deps, events, volume);
        // The write carries the version that the majority has, so it fails if the volume has changed since.
        await client.updateStatus<PersistentVolume>(PERSISTENTVOLUMES, { ...volume, status: { phase: 'Released' } });
        return;
      case 'phase': {
        const { phase, reason, message } = step;
        // A claim that this cache does not have yet must not cost anybody a volume.
        const isLeft = phase === 'Released' || reason === VOLUME_RETAINED;
        if (isLeft && claimRef && (await isThere(claimRef))) return;
        if (reason && message)
          events.event({ apiVersion: 'v1', kind: 'PersistentVolume', ...volume }, 'Warning', reason, message);
        const status = { phase, ...(reason ? { reason } : {}), ...(message ? { message } : {}) };
        await client.updateStatus<PersistentVolume>(PERSISTENTVOLUMES, { ...volume, status });
      }
    }
  }

  /** Nobody is left who has the data: neither to delete it, nor to say that it is gone. */
  async function forget(volume: PersistentVolume): Promise<void> {
    const { name = '', uid = '', deletionTimestamp, finalizers = [] } = volume.metadata;
    try {
      if (deletionTimestamp === undefined) {
        await client.delete(PERSISTENTVOLUMES, '', name, { preconditions: { uid } });
        return;
      }
      const others = finalizers.filter((finalizer) => finalizer !== DATA_FINALIZER);
      await client.update<PersistentVolume>(PERSISTENTVOLUMES, {
        ...volume,
        metadata: { ...volume.metadata, finalizers: others },
      });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  async function isThere({ namespace = '', name = '', uid }: { namespace?: string; name?: string; uid?: string }) {
    try {
      const claim = await client.get<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS, namespace, name);
      const known = claims.get(namespace, name);
      return claim.metadata.uid === uid && known?.metadata.uid !== uid;
    } catch (error) {
      if (isNotFound(error)) return false;
      throw error;
    }
  }

  /** Whether all nodes that had the volume were taken out of the cluster. */
  function hasLostAllNodes(volume: PersistentVolume): boolean {
    const homes = nodesOfVolume(volume);
    return homes.length > 0 && homes.every((home) => !nodes.get('', home));
  }
  return controller;
}

const isFit = (node: Node): boolean => !node.spec?.unschedulable && isReady(node);
