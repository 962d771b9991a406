/** What a service runs and how it is checked: command, environment, health check and hooks. */
import { compareText } from '../../base/text-order.js';
import { AWAITED_PORTS, MAX_AWAITED_PORTS, UNSET_VARIABLES } from '../../api/skein/docker-annotations.js';
import { configMapKey } from '../../api/names.js';
import { NEVER_FAILS, SLEEP_AFTER, START_PERIOD } from '../../api/skein/sleep.js';
import type { LifecycleHandler } from '../../api/types/core-v1.js';
import { present, type Draft } from './draft.js';
import { base64, hidden } from './hidden-values.js';
import type { Listening } from './ports.js';

/** The kubelet expands `$(NAME)` and turns `$$` into `$`. */
const literal = (text: string) => text.replaceAll('$', () => '$$');

export function addProgram(draft: Draft): void {
  const { service, container, pod } = draft;
  const entrypoint = service.get('entrypoint');
  const first = entrypoint.texts();
  const rest = service.get('command').texts();
  // Kubernetes cannot clear an image's entrypoint, only replace it.
  const isCleared = entrypoint.isSet && first.join('') === '';
  if (isCleared && rest.length === 0) throw entrypoint.error('an empty entrypoint needs a command');
  Object.assign(
    container,
    present({
      command: isCleared ? hidden(draft, 'command', rest, literal) : hidden(draft, 'entrypoint', first, literal),
      args: isCleared ? undefined : hidden(draft, 'command', rest, literal),
      workingDir: service.get('working_dir').text(),
      stdin: service.get('stdin_open').flag(),
      tty: service.get('tty').flag(),
    }),
  );
  const hooks = present({
    postStart: hook(draft, 'post_start', 'it also runs when the container is restarted'),
    preStop: hook(draft, 'pre_stop', 'it also runs when an update replaces the container'),
  });
  if (Object.keys(hooks).length > 0) container.lifecycle = hooks;
  pod.terminationGracePeriodSeconds = service.get('stop_grace_period').seconds() ?? 10;
}

function hook(draft: Draft, key: string, difference: string): LifecycleHandler | undefined {
  const field = draft.service.get(key);
  const [first, second] = field.items();
  if (second) throw second.error('a container can have only one such hook');
  if (first) field.warn(difference);
  return first && { exec: { command: hidden(draft, key, first.get('command').texts()) } };
}

/**
 * Variables go into a Secret, since many are passwords. The pod has only the names that are no keys of one.
 * As in Docker, a name without a value takes the image's variable away.
 */
export function addEnvironment(draft: Draft): void {
  const written = draft.service.get('environment').entries();
  const unset = written.flatMap(([name, field]) => (field.isSet ? [] : name)).toSorted(compareText);
  if (unset.length > 0) draft.podAnnotations[UNSET_VARIABLES] = unset.join();
  const variables = written
    .filter(([, field]) => field.isSet)
    .map(([name, field]) => ({ name, value: field.text() ?? '' }))
    .toSorted((a, b) => compareText(a.name, b.name));
  const isKey = ({ name }: { name: string }) => configMapKey(name).length === 0;
  const data = Object.fromEntries(variables.filter(isKey).map(({ name, value }) => [name, base64(value)]));
  if (variables.some(isKey)) draft.container.envFrom = [{ secretRef: { name: draft.addData('env', data) } }];
  const others = variables.filter((one) => !isKey(one));
  const values = hidden(
    draft,
    'environment',
    others.map(({ value }) => value),
    literal,
  );
  if (others.length > 0) draft.container.env = others.map(({ name }, index) => ({ name, value: values[index] ?? '' }));
}

/**
 * A pod would get requests before it listens. Docker waits for no port, so only one that the user has named may hold it
 * back for good.
 */
function awaitPorts(draft: Draft, { awaited, isNamed }: Listening): void {
  const [port] = awaited;
  if (port === undefined) return;
  draft.container.startupProbe = { tcpSocket: { port }, periodSeconds: 1, failureThreshold: NEVER_FAILS };
  if (!isNamed) draft.podAnnotations[AWAITED_PORTS] = awaited.slice(0, MAX_AWAITED_PORTS).join();
}

/**
 * Settings that `healthcheck` omits come from the image. The image's check is not run for a service that nothing
 * reaches or waits for: a worker often has the image of a web server, and Docker only displays the result. Returns the
 * seconds after which Docker would consider a running container unhealthy.
 */
export function addProbes(draft: Draft, listening: Listening, isAwaitedHealthy: boolean): number | undefined {
  const { service, container, run } = draft;
  const check = service.get('healthcheck');
  const matters = check.isSet || isAwaitedHealthy || (!run.isJob && (run.isServer || listening.awaited.length > 0));
  const image = matters ? draft.image?.settings?.Healthcheck : undefined;
  const written = check.get('test').texts();
  const [form, ...words] = written.length > 0 ? written : (image?.Test ?? []);
  const isOff = check.get('disable').flag() === true || run.schedule !== undefined || written[0] === 'NONE';
  const isValid = words.length > 0 && (form === 'CMD' || form === 'CMD-SHELL');
  if (!isOff && !isValid && written.length > 0)
    throw check.get('test').error('expected NONE, or CMD or CMD-SHELL and a command');
  if (isOff || !isValid) {
    const isRead = draft.image?.settings !== undefined;
    if (isRead && isAwaitedHealthy) service.warn('it has no health check, so it counts as healthy when it is ready');
    else if (isRead && check.isSet && !isOff) check.warn('has no effect: neither it nor the image has a test');
    check.skip();
    if (!isOff && !run.mustFinish) awaitPorts(draft, listening);
    return undefined;
  }
  const seconds = (key: string, nanos = 0) => check.get(key).seconds() || Math.ceil(nanos / 1e9);
  const command = form === 'CMD' ? words : ['/bin/sh', '-c', ...words];
  const exec = { command: written.length > 0 ? hidden(draft, 'healthcheck', command) : command };
  const periodSeconds = seconds('interval', image?.Interval) || 30;
  const timeoutSeconds = seconds('timeout', image?.Timeout) || 30;
  const failureThreshold = check.get('retries').integer() || Math.min(image?.Retries ?? 0, NEVER_FAILS) || 3;
  const startInterval = seconds('start_interval', image?.StartInterval) || 1;
  container.startupProbe = { exec, periodSeconds: startInterval, timeoutSeconds, failureThreshold: NEVER_FAILS };
  container.readinessProbe = { exec, periodSeconds, timeoutSeconds, failureThreshold };
  const startPeriod = seconds('start_period', image?.StartPeriod);
  if (startPeriod > 0 && draft.podAnnotations[SLEEP_AFTER]) draft.podAnnotations[START_PERIOD] = String(startPeriod);
  return startPeriod + failureThreshold * periodSeconds + timeoutSeconds;
}
