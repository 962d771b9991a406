/** Has the source's node build an image, and pushes that to the cluster's registry. */
import { ApiError } from '../../api/errors.js';
import { parseRepository } from '../../api/registry/names.js';
import { PODS } from '../../api/resource.js';
import { objectName } from '../../api/skein/compose-names.js';
import { systemText } from '../../base/system-text.js';
import { DeployError } from '../../compose/deploy/environment.js';
import { NoRoomError } from '../../compose/images/archive.js';
import { buildBeside, BuildFailed, holderOf, untilRunning } from '../../compose/images/node-build.js';
import { manifestPathOf, shareImage } from '../../compose/images/push.js';
import { ProjectClient } from '../../compose/deploy/project-client.js';
import { unlessMissing } from '../source.js';
import type { BuildPlan } from './build-plan.js';
import type { Run } from './context.js';

const BUILD_LABEL = 'git.skein.dev/build';

/** The node is away, full or busy, so a later try may succeed. */
export class BuilderUnavailable extends DeployError {}

export async function isInRegistry({ source }: Run, image: string): Promise<boolean> {
  const path = manifestPathOf(image);
  return (await source.client.connection.request({ method: 'HEAD', path }).catch(unlessMissing)) !== undefined;
}

/** Resolves with the image, pinned by its digest. `twin` is another service's image of the same build. */
export async function buildImage(
  run: Run,
  namespace: string,
  plan: BuildPlan,
  log: (text: string) => void,
  twin: string | undefined,
): Promise<string> {
  const { source, settings, clock, confirm } = run;
  const builder = settings.build;
  const repository = parseRepository(`${namespace}/${objectName(plan.service)}`);
  if (!builder || !repository) throw new DeployError(`${plan.service} cannot be built`);
  if (twin !== undefined) {
    await confirm();
    return shareImage(source.client.connection, twin, repository);
  }
  const client = new ProjectClient(source.client, clock, source.name, namespace, confirm);
  const pod = holderOf(namespace, builder, { [BUILD_LABEL]: 'true' });
  async function discard(): Promise<void> {
    for (const one of (await source.client.list(PODS, { namespace, labelSelector: BUILD_LABEL })).items)
      await client.discard(one);
  }
  log(`${plan.service}: building on ${builder.node}\n`);
  // This also ends the build of a runner that has died.
  await discard();
  try {
    await client.createOrFind(pod);
    await untilRunning(client, clock, pod);
    const deps = { connection: source.client.connection, clock, log, confirm };
    return (await buildBeside(deps, { ...builder, pod }, repository, plan)).image;
  } catch (cause) {
    if (cause instanceof BuildFailed || cause instanceof NoRoomError || (cause instanceof ApiError && cause.code < 429))
      throw cause;
    throw new BuilderUnavailable(`${plan.service}: cannot build on ${builder.node}: ${systemText(cause)}`, {
      cause,
    });
  } finally {
    await discard();
  }
}
