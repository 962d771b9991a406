/** Which ReplicaSets of a Deployment are new and old, their revisions and their names. Pure. */
import { compareText } from '../../../base/text-order.js';
import type { Stored } from '../../../api/object.js';
import { parseInt64 } from '../../../api/int64.js';
import type { Deployment, ReplicaSet } from '../../../api/types/apps-v1.js';
import type { PodTemplateSpec } from '../../../api/types/core-v1.js';
import { safeHash } from '../safe-hash.js';
import { normal, sameTemplate } from '../template-meaning.js';

export const HASH_LABEL = 'pod-template-hash';
export const REVISION = 'deployment.kubernetes.io/revision';
export const REVISION_HISTORY = 'deployment.kubernetes.io/revision-history';
export const DESIRED_REPLICAS = 'deployment.kubernetes.io/desired-replicas';
export const MAX_REPLICAS = 'deployment.kubernetes.io/max-replicas';
/** Longest value of the revision history annotation, in characters; the oldest revisions are cut off. */
const HISTORY_LIMIT = 2_000;

/** Annotations of a Deployment that its ReplicaSets do not inherit. */
const NOT_INHERITED: ReadonlySet<string> = new Set([
  'kubectl.kubernetes.io/last-applied-configuration',
  'deprecated.deployment.rollback.to',
  REVISION,
  REVISION_HISTORY,
  DESIRED_REPLICAS,
  MAX_REPLICAS,
]);

/** Oldest first; ties by name, so that the order is the same on every peer. */
export function byAge(a: ReplicaSet, b: ReplicaSet): number {
  return (
    compareText(a.metadata.creationTimestamp, b.metadata.creationTimestamp) ||
    compareText(a.metadata.name, b.metadata.name)
  );
}

export const revisionOf = ({ metadata }: { metadata: ReplicaSet['metadata'] }): bigint =>
  parseInt64(metadata.annotations?.[REVISION]) ?? 0n;

/** The revision after all of these. */
export const revisionAfter = (replicaSets: readonly ReplicaSet[]): bigint =>
  replicaSets.map(revisionOf).reduce((most, revision) => (revision > most ? revision : most), 0n) + 1n;

/** The oldest ReplicaSet whose template is the Deployment's, the hash label apart. */
export function findNew(
  deployment: Deployment,
  replicaSets: readonly Stored<ReplicaSet>[],
): Stored<ReplicaSet> | undefined {
  return [...replicaSets]
    .sort(byAge)
    .find(({ spec }) => sameTemplate(spec?.template, deployment.spec?.template, HASH_LABEL));
}

function comparable(template: PodTemplateSpec | undefined): unknown {
  const labels = { ...template?.metadata?.labels };
  delete labels[HASH_LABEL];
  return normal({ ...template, metadata: { ...template?.metadata, labels } });
}

/** A stable hash of the template, varied by the collision count. */
export function templateHash(deployment: Deployment): string {
  return safeHash(
    JSON.stringify(comparable(deployment.spec?.template)) + String(deployment.status?.collisionCount ?? ''),
  );
}

/**
 * Updates the annotations of the new ReplicaSet (a copy, changed in place) to those of the Deployment and this
 * revision. A ReplicaSet that is reused in a rollback records its earlier revisions.
 */
export function annotateNew(deployment: Deployment, replicaSet: ReplicaSet, revision: bigint): void {
  const annotations = { ...replicaSet.metadata.annotations };
  for (const [key, value] of Object.entries(deployment.metadata.annotations ?? {})) {
    if (!NOT_INHERITED.has(key)) annotations[key] = value;
  }
  const before = annotations[REVISION];
  if (revisionOf(replicaSet) < revision) {
    annotations[REVISION] = String(revision);
    if (before !== undefined) {
      const history = [...(annotations[REVISION_HISTORY]?.split(',') ?? []), before].filter((entry) => entry !== '');
      // The oldest entries are dropped until the rest fits.
      const text = `,${history.join(',')}`;
      const cut = text.indexOf(',', text.length - HISTORY_LIMIT - 1);
      annotations[REVISION_HISTORY] = cut < 0 ? '' : text.slice(cut + 1);
    }
  }
  replicaSet.metadata.annotations = annotations;
}
