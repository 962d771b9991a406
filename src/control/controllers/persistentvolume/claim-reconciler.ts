/** Carries out the plan for one PersistentVolumeClaim. */
import { newestDefault } from '../../../api/default-object.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { PERSISTENTVOLUMECLAIMS, PODS, NODES, PERSISTENTVOLUMES, STORAGECLASSES } from '../../../api/resource.js';
import { isFullyBound, annotationOf, claimNamesOf, allowsNode, ANNOTATION } from '../../../api/storage/claims.js';
import type { Node, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { bindClaim, setPhase, bindVolume } from './binding.js';
import { planClaim, type ClaimEvent, type ClaimStep, type ClaimView } from './claim-plan.js';

const DEFAULT_CLASS = [
  'storageclass.kubernetes.io/is-default-class',
  'storageclass.beta.kubernetes.io/is-default-class',
];
/** An Event that still applies is repeated at this interval, because Events expire. */
const REPEAT_MS = 5 * 60_000;

export function claimReconciler(deps: SharedDeps) {
  const { client, clock } = deps;
  const events = deps.events('persistentvolume-controller');
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  /** The last Event of each waiting claim, by key. */
  const said = new Map<string, { readonly message: string; readonly atMs: number }>();

  async function reconcileClaim(key: string): Promise<ReconcileResult | void> {
    const { namespace, name } = splitKey(key);
    const claim = claims.get(namespace, name);
    if (!claim || (claim.metadata.deletionTimestamp && !isFullyBound(claim))) return;
    const step = planClaim(claim, viewOf(deps, claim));
    if (step.type !== 'bind' && 'said' in step && step.said) tell(claim, step.said);
    await execute(client, claim, step);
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

  return { reconcileClaim, forgetClaim: (key: string) => said.delete(key) };
}

export const isFit = (node: Node): boolean => !node.spec?.unschedulable && isReady(node);

async function execute(client: Client, claim: Stored<PersistentVolumeClaim>, step: ClaimStep): Promise<void> {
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
      await client.update(PERSISTENTVOLUMECLAIMS, {
        ...claim,
        spec: { ...claim.spec, storageClassName: step.className },
      });
      return;
    case 'select':
      return annotate(client, claim, { [ANNOTATION.selectedNode]: step.node });
    case 'provision':
      await annotate(client, claim, {
        [ANNOTATION.provisioner]: step.provisioner,
        [ANNOTATION.betaProvisioner]: step.provisioner,
      });
  }
}

async function annotate(
  client: Client,
  claim: PersistentVolumeClaim,
  annotations: Readonly<Record<string, string>>,
): Promise<void> {
  const missing = Object.entries(annotations).some(([key, value]) => annotationOf(claim, key) !== value);
  if (!missing) return;
  await client.update(PERSISTENTVOLUMECLAIMS, {
    ...claim,
    metadata: { ...claim.metadata, annotations: { ...claim.metadata.annotations, ...annotations } },
  });
}

function viewOf(deps: SharedDeps, claim: Stored<PersistentVolumeClaim>): ClaimView {
  const { random } = deps;
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const classes = deps.informers.of(STORAGECLASSES);
  const pods = deps.informers.of(PODS);
  const nodes = deps.informers.of(NODES);
  const { namespace, name } = claim.metadata;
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
