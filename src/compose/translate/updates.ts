/** `x-skein.update`: what happens when the tag of a service's image moves. */
import { NOTIFY, UPDATE_ANNOTATION, type UpdatePolicy } from '../../api/skein/image-news.js';
import type { Draft } from './draft.js';
import { timingOf } from './timing.js';

function policyOf({ service, container, run }: Draft): UpdatePolicy | undefined {
  const options = service.get('x-skein');
  const text = options.get('update').text();
  // An empty value lets a variable turn it off.
  if (!text) return undefined;
  const policy = text === NOTIFY ? { schedule: NOTIFY } : timingOf(options, 'update');
  const isFixed =
    service.has('build') || service.get('image').text()?.includes('@') || container.imagePullPolicy === 'Never';
  if (isFixed) options.get('update').warn('has no effect: the image is not pulled by a tag');
  else if (text !== NOTIFY && !run.isJob && !container.readinessProbe)
    options.get('update').warn('without a health check, an update counts as good if the container stays up');
  return isFixed ? undefined : policy;
}

/** The annotation of the workload that has these services. */
export function updateNote(members: readonly Draft[]): Record<string, string> {
  const policies = members.map((one) => [one.key, policyOf(one)] as const).filter(([, policy]) => policy);
  return policies.length > 0 ? { [UPDATE_ANNOTATION]: JSON.stringify(Object.fromEntries(policies)) } : {};
}
