/** Builds a project's images with the user's Docker or on a node, and pushes them to the cluster's registry. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { parseRepository } from '../../api/registry/names.js';
import type { Project } from '../../compose/read/project.js';
import { invocationOf, type Build } from '../../compose/translate/builds.js';
import { objectName } from '../../compose/translate/names.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { builderOf } from '../git/settings.js';
import { pushImage } from '../../compose/images/push.js';
import { printable } from '../printers/printable.js';
import { OWN_ARCH } from '../release-archives.js';
import type { BuildFlags } from './build-flags.js';
import { buildOnNode, checkGrant, grantedNode } from './node-builds.js';
import type { DeployedProject } from './operations/deployed.js';
import { architecturesOf, checkArchitecture, forNodes } from './platforms.js';

async function dockerBuild(build: Build, context: CliContext): Promise<void> {
  const { service, input } = build;
  const { args, env, exposed } = invocationOf(build, context.env);
  if (exposed.length > 0) {
    context.stderr.write(
      `Warning: ${service}: other users of this machine can see these build arguments on Docker's command line: ${printable(exposed.join(', '))}\n`,
    );
  }
  const docker = spawn('docker', args, { env });
  await once(docker, 'spawn').catch((cause: unknown) => {
    const lack = `${service} has build, which needs Docker on this machine: ${systemText(cause)}`;
    throw new CliError(`${lack}; or build in the cluster, with --build-on NODE`, 1, { cause });
  });
  // Docker may fail before it reads its input; its exit code reports that.
  docker.stdin.on('error', () => undefined).end(input);
  for (const output of [docker.stdout, docker.stderr])
    output.setEncoding('utf8').on('data', (text: string) => context.stderr.write(text));
  const [code] = (await once(docker, 'close')) as [number | null];
  if (code !== 0) throw new CliError(`${service}: docker build failed`);
}

/** Whether `docker` can be started. A missing engine is left for the build to report. */
async function hasDocker({ env }: CliContext): Promise<boolean> {
  const docker = spawn('docker', ['--version'], { env, stdio: 'ignore' });
  return once(docker, 'close').then(
    () => true,
    () => false,
  );
}

/** Undefined for the user's Docker. */
async function builderFor({ http, client }: DeployedProject, flags: BuildFlags, context: CliContext) {
  const node = flags.buildOn ?? ((await hasDocker(context)) ? undefined : await grantedNode(http, client.namespace));
  if (node === undefined) return undefined;
  const builder = builderOf('build-on', node, flags);
  await checkGrant(http, node);
  return builder;
}

/** The images, pinned by digest, by service. */
export async function buildImages(
  builds: readonly Build[],
  { project, deployed, flags }: { project: Project; deployed: DeployedProject; flags: BuildFlags },
  context: CliContext,
): Promise<Map<string, string>> {
  const { http, client } = deployed;
  const images = new Map<string, string>();
  if (builds.length === 0) return images;
  const nodes = await architecturesOf(http);
  const builder = await builderFor(deployed, flags, context);
  const more = [...(flags.again?.noCache ? ['--no-cache'] : []), ...(flags.again?.pull ? ['--pull'] : [])];
  for (const build of builds) {
    const { service } = build;
    const repository = parseRepository(`${client.namespace}/${objectName(service)}`);
    if (!repository) throw new CliError(`${service} cannot be the name of an image`);
    context.stdout.write(`${service}: building${builder ? ` on ${builder.node}` : ''}\n`);
    const check = (architecture: string | undefined) => {
      const warning = checkArchitecture(build, architecture, nodes);
      if (warning !== undefined) context.stderr.write(`Warning: ${warning}\n`);
    };
    if (!builder) await dockerBuild(forNodes({ ...build, args: [...more, ...build.args] }, nodes, OWN_ARCH), context);
    const docker = build.tag.split('/').at(-1)?.includes(':') ? build.tag : `${build.tag}:latest`;
    const { image, blobs, sentBlobs, sentBytes } = await (builder
      ? buildOnNode(deployed, context, { ...flags, project, service, builder, repository, check })
      : pushImage(http.connection, { docker }, { repository, tag: 'latest', isBuilt: true, check }, context));
    context.stdout.write(`${service}: sent ${sentBlobs} of ${blobs} blobs (${(sentBytes / 2 ** 20).toFixed(1)} MiB)\n`);
    images.set(service, image);
  }
  return images;
}
