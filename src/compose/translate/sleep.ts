/** `x-skein.sleep_after`: the service's containers stop while nothing connects to them. */
import { parseSleepAfter, SLEEP_AFTER, SLEEP_AFTER_RULE } from '../../api/skein/sleep.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';

export function addSleep({ service, run, pod, host, podAnnotations }: Draft): void {
  const field = service.get('x-skein').get('sleep_after');
  const text = field.text();
  // An empty value lets a variable turn sleep off.
  if (!text || run.schedule) return;
  if (parseSleepAfter(text) === undefined) throw field.error(`${quote(text)} ${SLEEP_AFTER_RULE}`);
  if (host) return field.warn(`has no effect: the service runs in the pod of ${host.key}, and sleeps when that does`);
  if (run.isJob) return field.warn('has no effect on a service that runs to completion');
  if (pod.hostNetwork) return field.warn("has no effect with the host's network");
  podAnnotations[SLEEP_AFTER] = text;
  field.warn('files outside volumes are lost at each sleep, and timers in the container do not run while it sleeps');
}

/** Servers that open their port before they can answer, by the last part of their image's name. */
const HEALTH_CHECKS: readonly (readonly [image: RegExp, test: string])[] = [
  [/^(?:postgres|postgis|pgvector|timescaledb)$/, 'pg_isready -h 127.0.0.1'],
  [/^redis$/, 'redis-cli ping | grep -qE "PONG|NOAUTH"'],
  [/^valkey$/, 'valkey-cli ping | grep -qE "PONG|NOAUTH"'],
  [/^mariadb$/, 'mariadb-admin ping -h 127.0.0.1'],
  [/^mysql$/, 'mysqladmin ping -h 127.0.0.1'],
  [/^mongo$/, 'mongosh --quiet --eval "db.runCommand({ping: 1})"'],
];

/** Comes after the probes. */
export function adviseHealthCheck({ service, container, podAnnotations }: Draft): void {
  if (!podAnnotations[SLEEP_AFTER] || container.readinessProbe) return;
  const [reference = ''] = (service.get('image').text() ?? '').split('@', 1);
  const [name = ''] = reference.slice(reference.lastIndexOf('/') + 1).split(':', 1);
  const [, test] = HEALTH_CHECKS.find(([image]) => image.test(name)) ?? [];
  if (test === undefined) return;
  const advice = `Add \`healthcheck: {test: '${test}'}\``;
  service.warn(`it sleeps and has no health check, so its first client may come while it is still starting. ${advice}`);
}
