/** What a service runs and how it is checked: command, environment, health check and hooks. */
import { compareText } from '../../base/text-order.js';
import { configMapKey } from '../../api/names.js';
import type { LifecycleHandler } from '../../api/types/core-v1.js';
import { present, type Draft } from './draft.js';
import type { Field } from './field.js';

/** The kubelet expands `$(NAME)` and turns `$$` into `$`. */
const literal = (text: string) => text.replaceAll('$', () => '$$');

/** Docker never restarts a container for being unhealthy, so the startup probe must not give up. */
const NEVER = 1_000_000;

export function addProgram({ service, container, pod }: Draft): void {
  const entrypoint = service.get('entrypoint');
  const [first, rest] = [entrypoint.texts().map(literal), service.get('command').texts().map(literal)];
  // Kubernetes cannot clear an image's entrypoint, only replace it.
  const isCleared = entrypoint.isSet && first.join('') === '';
  if (isCleared && rest.length === 0) throw entrypoint.error('an empty entrypoint needs a command');
  Object.assign(
    container,
    present({
      command: isCleared ? rest : first,
      args: isCleared ? undefined : rest,
      workingDir: service.get('working_dir').text(),
      stdin: service.get('stdin_open').flag(),
      tty: service.get('tty').flag(),
    }),
  );
  const hooks = present({ postStart: hook(service.get('post_start')), preStop: hook(service.get('pre_stop')) });
  if (Object.keys(hooks).length > 0) container.lifecycle = hooks;
  pod.terminationGracePeriodSeconds = service.get('stop_grace_period').seconds() ?? 10;
}

function hook(field: Field): LifecycleHandler | undefined {
  const [first, second] = field.items();
  if (second) throw second.error('a container can have only one such hook');
  return first && { exec: { command: first.get('command').texts() } };
}

/** Variables go into a Secret, since many are passwords. Only names that a Secret cannot hold are written into the pod. */
export function addEnvironment(draft: Draft): void {
  const variables = draft.service
    .get('environment')
    .entries()
    .filter(([, field]) => field.isSet)
    .map(([name, field]) => ({ name, value: field.text() ?? '' }))
    .toSorted((a, b) => compareText(a.name, b.name));
  const isKey = ({ name }: { name: string }) => configMapKey(name).length === 0;
  const data = Object.fromEntries(
    variables.filter(isKey).map(({ name, value }) => [name, Buffer.from(value).toString('base64')]),
  );
  if (variables.some(isKey))
    draft.container.envFrom = [{ secretRef: { name: draft.addData('Secret', 'env', { data }) } }];
  const others = variables.filter((one) => !isKey(one)).map(({ name, value }) => ({ name, value: literal(value) }));
  if (others.length > 0) draft.container.env = others;
}

/**
 * Without a health check, a service is ready when `port` accepts connections: otherwise a new pod would get requests before it listens.
 * Returns the seconds after which Docker would call a running container unhealthy.
 */
export function addProbes({ service, container }: Draft, port: number | undefined): number | undefined {
  const check = service.get('healthcheck');
  const [form, ...words] = check.get('test').texts();
  if (check.get('disable').flag() || form === 'NONE') {
    check.skip();
    return undefined;
  }
  if (form === undefined) {
    if (check.isSet) check.warn("has no effect without test: an image's own HEALTHCHECK is not run");
    check.skip();
    if (port === undefined) return undefined;
    container.startupProbe = { tcpSocket: { port }, periodSeconds: 1, failureThreshold: NEVER };
    return undefined;
  }
  if (words.length === 0 || (form !== 'CMD' && form !== 'CMD-SHELL')) {
    throw check.get('test').error('expected NONE, or CMD or CMD-SHELL and a command');
  }
  const exec = { command: form === 'CMD' ? words : ['/bin/sh', '-c', ...words] };
  const periodSeconds = check.get('interval').seconds() || 30;
  const timeoutSeconds = check.get('timeout').seconds() || 30;
  const failureThreshold = check.get('retries').integer() || 3;
  const startPeriod = check.get('start_interval').seconds() || 1;
  container.startupProbe = { exec, periodSeconds: startPeriod, timeoutSeconds, failureThreshold: NEVER };
  container.readinessProbe = { exec, periodSeconds, timeoutSeconds, failureThreshold };
  return (check.get('start_period').seconds() ?? 0) + failureThreshold * periodSeconds + timeoutSeconds;
}
