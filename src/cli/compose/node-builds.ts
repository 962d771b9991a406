/** Builds a project's images on a node of the cluster, so that the user's machine needs no Docker. */
import { ApiError } from '../../api/errors.js';
import type { Repository } from '../../api/registry/names.js';
import { PODS } from '../../api/resource.js';
import { BUILD_LABEL, BUILD_SUBRESOURCE, MAX_CONTEXT_BYTES } from '../../api/skein/builds.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { PolicyRule } from '../../api/types/rbac-v1.js';
import { bytesText } from '../../base/bytes-text.js';
import type { HttpClient } from '../../client/http-client.js';
import { planBuild, withServiceImages, type BuildPlan } from '../../compose/build/plan.js';
import type { Project } from '../../compose/read/project.js';
import type { CliContext } from '../context.js';
import { DeployError } from '../../compose/deploy/environment.js';
import { CliError, systemText } from '../failure.js';
import { buildBeside, holderOf, untilRunning, type BuildDeps, type Builder } from '../../compose/images/node-build.js';
import type { Pushed } from '../../compose/images/push.js';
import { printable } from '../printers/printable.js';
import { poll } from '../../base/poll.js';
import { diskBuildFiles } from './build-context.js';
import type { BuildFlags } from './build-flags.js';
import type { DeployedProject } from './operations/deployed.js';
import { explained } from './project.js';

const RETRY_MS = 5_000;
/** A header, and the padding of a file. */
const TAR_ENTRY_BYTES = 1024;
const AUTHORIZATION = 'authorization.k8s.io/v1';

async function review<T>(http: HttpClient, kind: string, spec: object): Promise<T> {
  const body = JSON.stringify({ apiVersion: AUTHORIZATION, kind, spec });
  const path = `/apis/${AUTHORIZATION}/${kind.toLowerCase()}s`;
  return (await http.connection.json<{ status: T }>({ method: 'POST', path, body })).status;
}

/** The node that an administrator has named for this user. An administrator's own rights name none. */
export async function grantedNode(http: HttpClient, namespace: string): Promise<string | undefined> {
  const { resourceRules = [] } = await review<{ resourceRules?: PolicyRule[] }>(http, 'SelfSubjectRulesReview', {
    namespace,
  });
  return resourceRules.find(({ resources }) => resources?.includes(`nodes/${BUILD_SUBRESOURCE}`))?.resourceNames?.[0];
}

/** This is asked first, because a refusal of the build itself would come after its pod and its upload. */
export async function checkGrant(http: HttpClient, node: string): Promise<void> {
  const resourceAttributes = { verb: 'create', resource: 'nodes', subresource: BUILD_SUBRESOURCE, name: node };
  const { allowed } = await review<{ allowed: boolean }>(http, 'SelfSubjectAccessReview', { resourceAttributes });
  if (!allowed)
    throw new CliError(`you may not build on ${node}; an administrator allows it with skein access grant --build`);
}

interface Wish extends Pick<BuildFlags, 'again'> {
  readonly project: Project;
  readonly service: string;
  /** Build arguments from the command line. */
  readonly variables: readonly (readonly [name: string, value: string])[];
  /** Those that were built before it, by service. */
  readonly images: ReadonlyMap<string, string>;
}

function planOf({ service, project, again, variables, images }: Wish): BuildPlan {
  const { options, ...plan } = explained(() => withServiceImages(planBuild(service, project, diskBuildFiles), images));
  const sizeOf = ({ content }: BuildPlan['context'][number]) =>
    TAR_ENTRY_BYTES + (content && 'size' in content ? content.size : 0);
  const bytes = plan.context.reduce((sum, entry) => sum + sizeOf(entry), 0);
  if (bytes > MAX_CONTEXT_BYTES)
    throw new CliError(
      `${service}: its context has ${bytesText(bytes)}, and a node takes ${bytesText(MAX_CONTEXT_BYTES)}; ` +
        'list what the build does not need in .dockerignore',
    );
  const noCache = options.noCache || again?.noCache === true;
  const pull = options.pull || again?.pull === true;
  const all = new Map([...options.args.map(({ name, value }) => [name, value] as const), ...variables]);
  const args = Array.from(all, ([name, value]) => ({ name, value }));
  return { ...plan, options: { ...options, args, noCache, pull } };
}

/** A node runs one build at a time. */
async function whenFree(deps: BuildDeps, builder: Builder & { pod: Pod }, repository: Repository, plan: BuildPlan) {
  const { clock, log } = deps;
  let said = '';
  return poll(clock, RETRY_MS, builder.timeoutMs, async (isLate) => {
    try {
      return await buildBeside(deps, builder, repository, plan);
    } catch (error) {
      if (!(error instanceof ApiError && error.code === 429) || isLate()) throw error;
      if (said !== error.message) log(`${plan.service}: waiting: ${(said = error.message)}\n`);
      return undefined;
    }
  });
}

export async function buildOnNode(
  { http, client }: DeployedProject,
  { clock, stderr }: CliContext,
  wanted: Wish & Pick<BuildDeps, 'check'> & { builder: Builder; repository: Repository },
): Promise<Pushed> {
  const { service, builder, repository, check } = wanted;
  const plan = planOf(wanted);
  const log = (text: string) => void stderr.write(text.split('\n').map(printable).join('\n'));
  const pod = holderOf(client.namespace, builder);
  try {
    // A pod stays if its caller and its node's agent have both died in a build.
    const { items } = await http.list(PODS, { namespace: client.namespace, labelSelector: BUILD_LABEL });
    for (const one of items) if (['Succeeded', 'Failed'].includes(one.status?.phase ?? '')) await client.discard(one);
    await client.createOrFind(pod);
    await untilRunning(client, clock, pod);
    return await whenFree({ connection: http.connection, clock, log, check }, { ...builder, pod }, repository, plan);
  } catch (cause) {
    if (cause instanceof CliError || cause instanceof DeployError)
      throw new CliError(printable(cause.message), 1, { cause });
    throw new CliError(`${service}: cannot build on ${builder.node}: ${printable(systemText(cause))}`, 1, { cause });
  } finally {
    // A pod that cannot be deleted now ends by itself, and the failure that matters is the build's.
    await client
      .find(pod)
      .then((found) => found && client.discard(found))
      .catch((error: unknown) => stderr.write(`Warning: the pod ${pod.metadata.name} stays: ${systemText(error)}\n`));
  }
}
