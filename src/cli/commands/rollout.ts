/** `skein rollout status|restart|undo`: follows a change of a workload's pods, starts one, and takes it back. */
import type { Command } from 'commander';
import { pollUntil } from '../../base/poll.js';
import { parseDuration } from '../../api/duration.js';
import { rfc3339 } from '../../base/clock.js';
import type { KubeObject } from '../../api/object.js';
import { pathOf } from '../../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { ServedResources, type ServedResource } from '../resources.js';
import { parseTargets, resolveTargets, singularOf } from '../targets.js';
import { undo } from './rollout-undo.js';

interface Flags extends ConnectionFlags {
  readonly namespace?: string;
  readonly timeout?: string;
  readonly watch?: boolean;
}

const KINDS = ['Deployment', 'StatefulSet', 'DaemonSet'];
const POLL_MS = 500;

export function configure(command: Command, context: CliContext): void {
  const add = (name: string, text: string) =>
    addConnectionOptions(command.command(name).description(text))
      .argument('<type/name...>', 'A Deployment, StatefulSet or DaemonSet')
      .option('-n, --namespace <name>', 'Namespace (default: from the kubeconfig)');
  add('status', 'Wait for the rollout to finish')
    .option('--no-watch', 'Print the status without waiting')
    .option('--timeout <duration>', 'Timeout, such as 90s (default: none)')
    .action((args: string[], flags: Flags) => status(args, flags, context));
  add('restart', 'Restart the pods with a rolling update').action((args: string[], flags: Flags) =>
    restart(args, flags, context),
  );
  add('undo', 'Roll back to an earlier revision')
    .option('--to-revision <n>', 'Revision to roll back to; 0 is the previous one', '0')
    .action((args: string[], flags: UndoFlags) => takeBack(args, flags, context));
}

interface UndoFlags extends Flags {
  readonly toRevision: string;
}

async function takeBack(args: readonly string[], flags: UndoFlags, context: CliContext): Promise<void> {
  if (!/^\d+$/.test(flags.toRevision)) throw new UsageError(`--to-revision: "${flags.toRevision}" is not a revision`);
  const { client, found } = await find(args, flags, context);
  for (const { resource, name, path, namespace } of found) {
    await undo(client, { kind: resource.kind, name, path, namespace }, Number(flags.toRevision));
    context.stdout.write(`${singularOf(resource)}/${name} rolled back\n`);
  }
}

interface Found {
  readonly resource: ServedResource;
  readonly name: string;
  readonly namespace: string;
  readonly path: string;
}

async function find(args: readonly string[], flags: Flags, context: CliContext) {
  const words = parseTargets(args);
  const connected = await connect(flags, context);
  const { client } = connected;
  const namespace = flags.namespace ?? connected.namespace;
  const targets = resolveTargets(words, await ServedResources.discover(client.connection));
  const found = targets.flatMap(({ resource, names }): Found[] => {
    if (!KINDS.includes(resource.kind))
      throw new UsageError(`a ${resource.kind} has no rollout: ${KINDS.join(', ')} have`);
    if (names.length === 0) throw new UsageError('a name is needed, such as deploy/web');
    return names.map((name) => ({ resource, name, namespace, path: pathOf(resource, namespace, name) }));
  });
  return { client, found };
}

async function restart(args: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const { client, found } = await find(args, flags, context);
  // This is kubectl's annotation, so a restart looks the same from either tool.
  const annotations = { 'kubectl.kubernetes.io/restartedAt': rfc3339(context.clock.nowMs()) };
  const body = JSON.stringify({ spec: { template: { metadata: { annotations } } } });
  for (const { resource, name, path } of found) {
    await client.connection.request({ method: 'PATCH', path, body, contentType: 'application/merge-patch+json' });
    context.stdout.write(`${singularOf(resource)}/${name} restarted\n`);
  }
}

async function status(args: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const limitMs = flags.timeout === undefined ? Number.POSITIVE_INFINITY : parseDuration(flags.timeout);
  if (!limitMs) throw new UsageError(`--timeout: "${flags.timeout}" is not a duration such as 90s`);
  const { client, found } = await find(args, flags, context);
  const { clock } = context;
  const deadlineMs = clock.monotonicMs() + limitMs;
  for (const { resource, name, path } of found) {
    let said = '';
    const isDone = await pollUntil(clock, POLL_MS, deadlineMs - clock.monotonicMs(), async () => {
      const { done, text } = progressOf(resource.kind, name, await client.connection.json<Workload>({ path }));
      if (text !== said) context.stdout.write(`${text}\n`);
      said = text;
      return done || flags.watch === false;
    });
    if (!isDone) throw new CliError('timed out waiting for the condition');
  }
}

interface Workload extends KubeObject {
  readonly spec?: { readonly replicas?: number; readonly updateStrategy?: { readonly type?: string } };
  readonly status?: Readonly<Record<string, number | undefined>> & {
    readonly conditions?: readonly { readonly type: string; readonly reason?: string }[];
  };
}

/** How far it is, in kubectl's words. Pure. Throws when it will not get there. */
export function progressOf(
  kind: string,
  name: string,
  object: Workload,
): { readonly done: boolean; readonly text: string } {
  const { spec = {}, status: now = {}, metadata } = object;
  const waiting = (text: string) => ({ done: false, text });
  if ((now['observedGeneration'] ?? 0) < (metadata.generation ?? 0)) {
    return waiting(`Waiting for ${kind.toLowerCase()} spec update to be observed...`);
  }
  const updated = now['updatedReplicas'] ?? now['updatedNumberScheduled'] ?? 0;
  if (kind === 'Deployment') {
    if (now.conditions?.some(({ reason }) => reason === 'ProgressDeadlineExceeded')) {
      throw new CliError(`deployment "${name}" exceeded its progress deadline`);
    }
    const wanted = spec.replicas ?? 1;
    const rest = `Waiting for deployment "${name}" rollout to finish:`;
    if (updated < wanted) return waiting(`${rest} ${updated} out of ${wanted} new replicas have been updated...`);
    const old = (now['replicas'] ?? 0) - updated;
    if (old > 0) return waiting(`${rest} ${old} old replicas are pending termination...`);
    const available = now['availableReplicas'] ?? 0;
    if (available < updated) return waiting(`${rest} ${available} of ${updated} updated replicas are available...`);
    return { done: true, text: `deployment "${name}" successfully rolled out` };
  }
  if (spec.updateStrategy?.type === 'OnDelete') {
    throw new CliError('rollout status is only available for RollingUpdate strategy type');
  }
  if (kind === 'DaemonSet') {
    const wanted = now['desiredNumberScheduled'] ?? 0;
    const rest = `Waiting for daemon set "${name}" rollout to finish:`;
    if (updated < wanted) return waiting(`${rest} ${updated} out of ${wanted} new pods have been updated...`);
    const available = now['numberAvailable'] ?? 0;
    if (available < wanted) return waiting(`${rest} ${available} of ${wanted} updated pods are available...`);
    return { done: true, text: `daemon set "${name}" successfully rolled out` };
  }
  const wanted = spec.replicas ?? 1;
  const ready = now['readyReplicas'] ?? 0;
  if (ready < wanted) return waiting(`Waiting for ${wanted - ready} pods to be ready...`);
  if (updated < wanted)
    return waiting(`Waiting for statefulset rolling update to complete ${updated} pods at the new revision...`);
  return { done: true, text: `statefulset rolling update complete ${wanted} pods at the newest revision` };
}
