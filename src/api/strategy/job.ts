/** What the server adds to a new Job. */
import type { Job } from '../types/batch-v1.js';

const UID_LABEL = 'batch.kubernetes.io/controller-uid';

export const generatedJobLabels = (uid: string, name: string): Record<string, string> => ({
  'controller-uid': uid,
  'job-name': name,
  [UID_LABEL]: uid,
  'batch.kubernetes.io/job-name': name,
});

/**
 * Identifies a Job's pods by a label with the Job's uid, unless the user chose a selector. Modifies the Job in place.
 */
export function selectOwnPods(job: Job, uid: string, name: string): void {
  if (job.spec?.manualSelector === true) return;
  const spec = (job.spec ??= { template: {} });
  const template = ((spec.template ??= {}).metadata ??= {});
  // A Job without labels of its own has been given those of its template, as the same object.
  const inherits = job.metadata.labels === template.labels || job.metadata.labels === undefined;
  template.labels = { ...template.labels, ...generatedJobLabels(uid, name) };
  if (inherits) job.metadata.labels = { ...template.labels };
  spec.selector = { ...spec.selector, matchLabels: { [UID_LABEL]: uid, ...spec.selector?.matchLabels } };
}
