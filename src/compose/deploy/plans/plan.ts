/**
 * What a command will do to a project. Plans are made by pure functions from what was observed, checked by `rules.ts`,
 * and submitted as JSON to the controller. A plan that was interrupted after any operation can be carried out again
 * from its start.
 */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { ClaimPlan } from '../../translate/claims.js';
import type { Home } from '../../translate/options.js';
import type { ServicePlan } from '../../translate/translate.js';
import type { Warning } from '../../warnings.js';

export type Operation =
  /** A failed update returns to `live`. */
  | { readonly type: 'apply'; readonly object: KubeObject; readonly live: KubeObject | undefined }
  /** A merge patch, which is not taken back. */
  | { readonly type: 'patch'; readonly object: KubeObject; readonly patch: object; readonly endsPods?: true }
  /** Waits until the objects and their pods are gone. With `isFinal`, a failed update does not create them again. */
  | { readonly type: 'remove'; readonly objects: readonly Stored[]; readonly isFinal?: true }
  /** Creates a workload again that had to make way, if its own step has begun already. */
  | { readonly type: 'reapply'; readonly object: KubeObject }
  | { readonly type: 'await-stop'; readonly workloads: readonly KubeObject[] }
  /** The pods of these services, which end next, get this long to stop. */
  | { readonly type: 'stop-within'; readonly services: readonly string[]; readonly seconds: number }
  /** Replaces a claim that has no volume. */
  | { readonly type: 'renew-claim'; readonly object: PersistentVolumeClaim }
  | { readonly type: 'record-homes'; readonly homes: readonly Home[] }
  | { readonly type: 'record-choices' }
  | { readonly type: 'label-namespace'; readonly labels: Readonly<Record<string, string>> }
  /** Narrows the NetworkPolicies of one-off containers to those among `objects`. */
  | { readonly type: 'trim-extensions'; readonly objects: readonly KubeObject[] }
  | { readonly type: 'say'; readonly text: string };

type Watched = Pick<
  ServicePlan,
  'name' | 'workload' | 'dependencies' | 'mayFinish' | 'mustFinish' | 'unhealthySeconds'
>;

/** Begins when its dependencies are ready, and ends when its workload is. */
export interface Step extends Watched {
  readonly operations: readonly Operation[];
  /** `restarted`: its pods are replaced by others of the same version. */
  readonly start: 'new' | 'updated' | 'restarted';
  /** Its version has run before. As in Docker, nothing waits to see it stay up, unless it has been crashing. */
  readonly isTrusted?: boolean | undefined;
  /** It ends with its operations. Only the controller plans such a step. */
  readonly isUnwatched?: boolean;
  /** The client waits for its containers to exit, so the step ends when they have started and no other waits for it. */
  readonly isAttached?: boolean | undefined;
}

export interface Plan {
  readonly before: readonly Operation[];
  readonly steps: readonly Step[];
  /** These run only if all steps succeed. */
  readonly after: readonly Operation[];
  /** These run also if a step fails. Only for a plan that is not taken back. */
  readonly lastly?: readonly Operation[] | undefined;
  /** The claims that must get volumes. */
  readonly claims: readonly ClaimPlan[];
  readonly warnings: readonly Warning[];
}

export const EMPTY_PLAN: Plan = { before: [], steps: [], after: [], claims: [], warnings: [] };

export const operationsOf = ({ before, steps, after }: Plan): Operation[] => [
  ...before,
  ...steps.flatMap(({ operations }) => operations),
  ...after,
];

export const removedBy = (plan: Plan): Stored[] =>
  operationsOf(plan).flatMap((one) => (one.type === 'remove' ? one.objects : []));

export const removal = (objects: readonly Stored[]): Operation[] =>
  objects.length > 0 ? [{ type: 'remove', objects, isFinal: true }] : [];

/** Null removes the annotation. */
export const annotation = (object: KubeObject, key: string, value: string | null): Operation[] =>
  (object.metadata.annotations?.[key] ?? null) === value
    ? []
    : [{ type: 'patch', object, patch: { metadata: { annotations: { [key]: value } } } }];
