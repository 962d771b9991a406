/** Which claims a standby takes copies of, and on which nodes. Pure. */
import { errorText } from '../../../base/log.js';
import type { Stored } from '../../../api/object.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { parseQuantity, type Quantity } from '../../../api/quantity.js';
import { evaluatorOf, quotaCounts, storageClassOf } from '../../../api/quota/usage.js';
import { isReady } from '../../../api/readiness.js';
import { allowsNode, requestOf, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { Node, PersistentVolumeClaim, ResourceQuota } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import { readParameters } from '../../../volumes/local/provisioner.js';
import { isVolumeName } from '../../../volumes/pool/volume-pool.js';

export const MAX_STANDBY_CLAIMS = 256;

/** Why a copy cannot become a volume of this class. */
export function classProblem(claim: PersistentVolumeClaim, storageClass: StorageClass | undefined): string | undefined {
  const name = storageClassOf(claim);
  if (!storageClass) return `there is no StorageClass ${JSON.stringify(name)}`;
  if (storageClass.provisioner !== SKEIN_DRIVER) return `StorageClass ${name} is not provisioned by ${SKEIN_DRIVER}`;
  try {
    if (!isVolumeName(claim.metadata.name ?? '') || !(requestOf(claim).value > 0)) return 'the claim is invalid';
    return readParameters(storageClass).isDirectory ? `StorageClass ${name} makes plain directories` : undefined;
  } catch (error) {
    return errorText(error);
  }
}

/**
 * Copies count as their claims would. Returns why not, for each claim that does not fit.
 * @param claims in the order in which they get room.
 * @param others the namespace's claims that are no copies.
 */
export function quotaProblems(
  claims: readonly PersistentVolumeClaim[],
  others: readonly PersistentVolumeClaim[],
  quotas: readonly ResourceQuota[],
): Map<string, string> {
  const problems = new Map<string, string>();
  const evaluator = evaluatorOf('', 'persistentvolumeclaims');
  const used = new Map<string, Quantity>();
  for (const claim of evaluator ? [...others, ...claims] : []) {
    const charges = quotas.flatMap((quota) => {
      const hard = quota.spec?.hard ?? {};
      if (!evaluator || !quotaCounts(quota, Object.keys(hard), evaluator, claim)) return [];
      return [...evaluator.usage(claim, 0)].flatMap(([resource, amount]) => {
        const limit = hard[resource];
        const key = `${resource} of ResourceQuota ${quota.metadata.name}`;
        const total = used.get(key)?.add(amount) ?? amount;
        return limit === undefined ? [] : [{ key, total, isOver: total.compare(parseQuantity(limit)) > 0 }];
      });
    });
    const exceeded = others.includes(claim) ? undefined : charges.find(({ isOver }) => isOver);
    if (exceeded) problems.set(claim.metadata.name ?? '', `it exceeds ${exceeded.key}`);
    else for (const { key, total } of charges) used.set(key, total);
  }
  return problems;
}

/** A peer that takes ordinary pods. A worker holds only what its own pods need. */
export const isStandbyNode = (node: Node): boolean =>
  isReady(node) &&
  node.metadata.labels?.[KUBELET_LABEL] === undefined &&
  !node.spec?.unschedulable &&
  !node.spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule');

export interface Placed {
  /** The home's node that has the volume. */
  readonly group: string | undefined;
  readonly node: string;
}

/**
 * Volumes that are together at the home stay together, since one pod may need them all; others are spread, since their
 * pods may avoid each other. Without a neighbor, the node with an earlier version of the volume is best: it needs only
 * the difference.
 */
export function chooseNode(
  wanted: { readonly group: string; readonly earlier: string | undefined; readonly storageClass: StorageClass },
  placed: readonly Placed[],
  nodes: readonly Stored<Node>[],
): string | undefined {
  const names = nodes
    .filter((node) => isStandbyNode(node) && allowsNode(wanted.storageClass, node.metadata.labels))
    .map(({ metadata }) => metadata.name)
    .sort();
  const neighbor = placed.find(({ group, node }) => group === wanted.group && names.includes(node))?.node;
  const load = (name: string) => placed.filter(({ node }) => node === name).length;
  return neighbor ?? names.find((name) => name === wanted.earlier) ?? names.toSorted((a, b) => load(a) - load(b))[0];
}
