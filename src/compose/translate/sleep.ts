/** `x-skein.sleep_after`: the service's containers stop while nothing connects to them. */
import { parseSleepAfter, SLEEP_AFTER, SLEEP_AFTER_RULE } from '../../api/skein/sleep.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';

export function addSleep({ service, run, pod, host, podAnnotations }: Draft): void {
  const field = service.get('x-skein').get('sleep_after');
  const text = field.text();
  // An empty value lets a variable turn sleep off.
  if (!text) return;
  if (parseSleepAfter(text) === undefined) throw field.error(`${quote(text)} ${SLEEP_AFTER_RULE}`);
  if (host) return field.warn(`has no effect: the service runs in the pod of ${host.key}, and sleeps when that does`);
  if (run.isJob) return field.warn('has no effect on a service that runs to completion');
  if (pod.hostNetwork) return field.warn("has no effect with the host's network");
  podAnnotations[SLEEP_AFTER] = text;
  field.warnOfData(
    'files outside volumes are lost at each sleep, and timers in the container do not run while it sleeps',
  );
}
