/** Has the source's node build an image, and pushes that to the cluster's registry. */
import { Readable } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { ApiError } from '../../api/errors.js';
import { CLUSTER_REGISTRY, parseRepository, type Repository } from '../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../api/registry/paths.js';
import { PODS } from '../../api/resource.js';
import { BUILDS_PREFIX, MAX_BUILD_LINE_BYTES, type BuildMessage, type BuildRequest } from '../../api/skein/builds.js';
import { objectName } from '../../api/skein/compose-names.js';
import type { GitSettings } from '../../api/skein/git-sources.js';
import { selfContainer } from '../../api/skein/self-image.js';
import type { Pod } from '../../api/types/core-v1.js';
import { LeadingLines } from '../../base/leading-lines.js';
import { safeSuffix, systemRandom } from '../../base/random.js';
import { tarOf } from '../../base/tar.js';
import { POLL_MS, ProjectClient } from '../../compose/deploy/project-client.js';
import { CliError, systemText } from '../../cli/failure.js';
import { NoRoomError } from '../../cli/images/archive.js';
import { pushImage } from '../../cli/images/push.js';
import { unlessMissing } from '../source.js';
import type { BuildPlan } from './build-plan.js';
import type { Run } from './context.js';

const BUILD_LABEL = 'git.skein.dev/build';
const START_MS = 120_000;
/** The node sends something every 15 s. */
const SILENCE_MS = 120_000;

type Builder = NonNullable<GitSettings['build']>;

/** The node is away, full or busy, so a later try may succeed. */
export class BuilderUnavailable extends CliError {}
class BuildFailed extends CliError {}

export async function isInRegistry({ source }: Run, image: string): Promise<boolean> {
  const path = REGISTRY_ROOT + image.slice(CLUSTER_REGISTRY.length + 1).replace(':latest@', '/manifests/');
  return (await source.client.connection.request({ method: 'HEAD', path }).catch(unlessMissing)) !== undefined;
}

/** This pod only waits. It reserves the build's memory, and lends it its network. */
function holderOf(namespace: string, { node, memoryBytes, timeoutMs }: Builder): Pod {
  const wait = `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${timeoutMs + START_MS})`;
  const memory = String(memoryBytes);
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace, name: `build-${safeSuffix(systemRandom, 8)}`, labels: { [BUILD_LABEL]: 'true' } },
    spec: {
      nodeName: node,
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      automountServiceAccountToken: false,
      containers: [
        { ...selfContainer('build', ['-e', wait]), resources: { requests: { memory }, limits: { memory } } },
      ],
    },
  };
}

async function untilRunning(client: ProjectClient, { clock }: Run, pod: Pod): Promise<void> {
  for (const deadlineMs = clock.monotonicMs() + START_MS; ; await clock.sleep(POLL_MS)) {
    const { phase, message, containerStatuses } = ((await client.find(pod)) as Pod | undefined)?.status ?? {};
    if (phase === 'Running') return;
    if (phase === 'Pending' && clock.monotonicMs() < deadlineMs) continue;
    throw new Error(
      message ?? containerStatuses?.[0]?.state?.waiting?.message ?? 'the pod of the build does not start',
    );
  }
}

async function exchange(
  run: Run,
  builder: Builder & { readonly pod: Pod },
  repository: Repository,
  plan: BuildPlan,
  log: (text: string) => void,
): Promise<string> {
  const [{ node, diskBytes, timeoutMs }, { connection }] = [builder, run.source.client];
  async function* body() {
    yield Buffer.from(`${JSON.stringify({ ...plan.options, diskBytes, timeoutMs } satisfies BuildRequest)}\n`);
    yield* tarOf(plan.context);
  }
  const answer = await connection.stream({
    method: 'POST',
    path: BUILDS_PREFIX + node,
    query: { namespace: repository.namespace, pod: builder.pod.metadata.name },
    contentType: 'application/octet-stream',
    body: Readable.from(body()),
    timeoutMs: timeoutMs + SILENCE_MS,
  });
  const expect = (ms: number) => run.clock.timer(ms, () => answer.destroy(new Error('it has stopped answering')));
  try {
    const lines = new LeadingLines(answer, MAX_BUILD_LINE_BYTES);
    for (let message: BuildMessage = {}; !message.isBuilt;) {
      message = JSON.parse(await lines.line().finally(expect(SILENCE_MS))) as BuildMessage;
      if (message.error !== undefined) throw new BuildFailed(`${plan.service}: the build failed: ${message.error}`);
      log(stripVTControlCharacters(message.log ?? ''));
    }
    await run.confirm();
    const pushed = pushImage(
      connection,
      { archive: Readable.from(lines.rest()) },
      { repository, tag: 'latest' },
      { env: {} },
    );
    return (await pushed.finally(expect(timeoutMs))).image;
  } finally {
    answer.destroy();
  }
}

/** Resolves with the image, pinned by its digest. */
export async function buildImage(
  run: Run,
  namespace: string,
  plan: BuildPlan,
  log: (text: string) => void,
): Promise<string> {
  const { source, settings, clock, confirm } = run;
  const [builder, repository] = [settings.build, parseRepository(`${namespace}/${objectName(plan.service)}`)];
  if (!builder || !repository) throw new CliError(`${plan.service} cannot be built`);
  const client = new ProjectClient(source.client, clock, source.name, namespace, confirm);
  const pod = holderOf(namespace, builder);
  async function discard(): Promise<void> {
    for (const one of (await source.client.list(PODS, { namespace, labelSelector: BUILD_LABEL })).items)
      await client.discard(one);
  }
  log(`${plan.service}: building on ${builder.node}\n`);
  // This also ends the build of a runner that has died.
  await discard();
  try {
    await client.createOrFind(pod);
    await untilRunning(client, run, pod);
    return await exchange(run, { ...builder, pod }, repository, plan, log);
  } catch (cause) {
    if (cause instanceof BuildFailed || cause instanceof NoRoomError || (cause instanceof ApiError && cause.code < 429))
      throw cause;
    throw new BuilderUnavailable(`${plan.service}: cannot build on ${builder.node}: ${systemText(cause)}`, 1, {
      cause,
    });
  } finally {
    await discard();
  }
}
