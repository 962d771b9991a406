/** The versions that a workload had, and what takes it back to one: as `kubectl rollout history` and `undo`. */
import type { ControllerRevision, ReplicaSet } from '../../api/types/apps-v1.js';
import type { ObjectMeta } from '../../api/types/meta-v1.js';
import type { PodTemplateSpec } from '../../api/types/core-v1.js';

const REVISION = 'deployment.kubernetes.io/revision';
const CAUSE = 'kubernetes.io/change-cause';
const HASH = 'pod-template-hash';

export interface Version {
  readonly revision: number;
  readonly template: PodTemplateSpec | undefined;
  readonly at: string | undefined;
  readonly cause: string | undefined;
  /** The number of running pods of this revision; undefined if they are not counted. */
  readonly pods: number | undefined;
  /** What has to be sent to the workload to have it back. */
  readonly undo: { readonly type: string; readonly body: unknown };
}

const isOf =
  (uid: string | undefined) =>
  ({ metadata }: { readonly metadata: ObjectMeta }) =>
    metadata.ownerReferences?.some((owner) => owner.uid === uid && owner.controller);

/** The newest first. */
export function versionsOfDeployment(uid: string | undefined, sets: readonly ReplicaSet[]): Version[] {
  return sets
    .filter(isOf(uid))
    .map(({ metadata, spec, status }) => {
      const template = spec?.template;
      const { [HASH]: _, ...labels } = template?.metadata?.labels ?? {};
      const bare = template && { ...template, metadata: { ...template.metadata, labels } };
      return {
        revision: Number(metadata.annotations?.[REVISION] ?? 0),
        template: bare,
        at: metadata.creationTimestamp,
        cause: metadata.annotations?.[CAUSE],
        pods: status?.replicas ?? 0,
        undo: { type: 'application/json-patch+json', body: [{ op: 'replace', path: '/spec/template', value: bare }] },
      };
    })
    .sort((a, b) => b.revision - a.revision);
}

/** The versions of a StatefulSet or a DaemonSet. The newest first. */
export function versionsOfSet(uid: string | undefined, revisions: readonly ControllerRevision[]): Version[] {
  return revisions
    .filter(isOf(uid))
    .map(({ metadata, revision, data }) => ({
      revision: Number(revision),
      template: (data as { spec?: { template?: PodTemplateSpec } } | undefined)?.spec?.template,
      at: metadata.creationTimestamp,
      cause: metadata.annotations?.[CAUSE],
      pods: undefined,
      undo: { type: 'application/strategic-merge-patch+json', body: data },
    }))
    .sort((a, b) => b.revision - a.revision);
}
