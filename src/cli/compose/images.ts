/** Builds a project's images with the user's Docker or on a node, and pushes them to the cluster's registry. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { parseRepository } from '../../api/registry/names.js';
import type { Project } from '../../compose/read/project.js';
import { serviceIn } from '../../compose/read/build-order.js';
import { textAt } from '../../compose/read/tree.js';
import { invocationOf, type Build } from '../../compose/translate/builds.js';
import { objectName } from '../../compose/translate/names.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { builderOf } from '../git/settings.js';
import { pushImage, shareImage } from '../../compose/images/push.js';
import { printable } from '../printers/printable.js';
import { OWN_ARCH } from '../release-archives.js';
import { BuildArguments } from './build-arguments.js';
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
    const why = (cause as NodeJS.ErrnoException).code === 'ENOENT' ? 'docker is not in the PATH' : systemText(cause);
    const lack = `${service} has build, which needs Docker on this machine: ${why}`;
    throw new CliError(`${lack}; or build in the cluster, with --build-on NODE`, 1, { cause });
  });
  // Docker may fail before it reads its input; its exit code reports that.
  docker.stdin.on('error', () => undefined).end(input);
  for (const output of [docker.stdout, docker.stderr])
    output.setEncoding('utf8').on('data', (text: string) => context.stderr.write(text));
  const [code] = (await once(docker, 'close')) as [number | null];
  if (code !== 0) throw new CliError(`${service}: docker build failed`);
}

/** Pushes images from the user's Docker to the registries in their names, with that user's logins. */
export async function pushToRegistries(
  builds: readonly Build[],
  { project, ignoresFailures = false }: { project: Project; ignoresFailures?: boolean | undefined },
  context: CliContext,
): Promise<void> {
  for (const { service, tag, args } of builds) {
    if (!textAt(serviceIn(project, service), 'image')) {
      context.stdout.write(`${service}: skipped, since it names no image\n`);
      continue;
    }
    for (const name of new Set([tag, ...args.flatMap((arg) => /^--tag=(.*)/.exec(arg)?.[1] ?? [])])) {
      context.stdout.write(`${service}: pushing ${printable(name)}\n`);
      const docker = spawn('docker', ['push', '--', name], { env: context.env, stdio: ['ignore', 'pipe', 'pipe'] });
      docker.stdout.on('data', (data: Buffer) => context.stdout.write(data));
      docker.stderr.on('data', (data: Buffer) => context.stderr.write(data));
      const [code] = (await once(docker, 'close').catch((cause: unknown) => {
        throw new CliError("pushing to another registry than the cluster's needs Docker on this machine", 1, { cause });
      })) as [number | null];
      if (code !== 0 && !ignoresFailures) throw new CliError(`${service}: docker push failed`);
    }
  }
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

/** Is equal for two services whose builds differ only in the names of their images. */
const keyOf = ({ args, variables, input, env }: Build) =>
  JSON.stringify([args.filter((one) => !one.startsWith('--tag=')), [...variables], input, env]);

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
  const { noCache, pull, push, ssh = [] } = flags.again ?? {};
  if (builder && (ssh.length > 0 || push))
    throw new CliError(`--${push ? 'push' : 'ssh'} needs a build with your Docker`);
  const more = [...(noCache ? ['--no-cache'] : []), ...(pull ? ['--pull'] : []), ...ssh.map((one) => `--ssh=${one}`)];
  const extra = await BuildArguments.read(client, flags);
  const ordered = new Map(builds.flatMap((one) => [...one.bases, one]).map((one) => [one.service, one]));
  // The user's Docker needs each name, and repeats nothing.
  const builtOnNode = new Map<string, { readonly service: string; readonly image: string }>();
  for (const [service, written] of ordered) {
    const variables = extra.of(service);
    const build = { ...written, bases: [], variables: new Map([...written.variables, ...variables]) };
    if (!flags.again && variables.length > 0) {
      const names = printable(variables.map(([name]) => name).join(', '));
      context.stdout.write(`${service}: using ${names} of the last skein build; --build drops them\n`);
    }
    const repository = parseRepository(`${client.namespace}/${objectName(service)}`);
    if (!repository) throw new CliError(`${service} cannot be the name of an image`);
    const twin = builtOnNode.get(keyOf(build));
    if (twin) {
      context.stdout.write(`${service}: using the image of ${twin.service}, which has the same build\n`);
      images.set(service, await shareImage(http.connection, twin.image, repository));
      await extra.keep(service);
      continue;
    }
    context.stdout.write(`${service}: building${builder ? ` on ${builder.node}` : ''}\n`);
    const log = (text: string) => void context.stderr.write(text);
    const check = (architecture: string | undefined) => {
      const warning = checkArchitecture(build, architecture, nodes);
      if (warning !== undefined) context.stderr.write(`Warning: ${warning}\n`);
    };
    if (!builder) await dockerBuild(forNodes({ ...build, args: [...more, ...build.args] }, nodes, OWN_ARCH), context);
    const docker = build.tag.split('/').at(-1)?.includes(':') ? build.tag : `${build.tag}:latest`;
    const { image, blobs, sentBlobs, sentBytes } = await (builder
      ? buildOnNode(deployed, context, { ...flags, project, service, builder, repository, check, variables, images })
      : pushImage(http.connection, { docker }, { repository, tag: 'latest', isBuilt: true, check, log }, context));
    context.stdout.write(`${service}: sent ${sentBlobs} of ${blobs} blobs (${(sentBytes / 2 ** 20).toFixed(1)} MiB)\n`);
    images.set(service, image);
    if (builder) builtOnNode.set(keyOf(build), { service, image });
    await extra.keep(service);
  }
  // A base is deployed only if it was asked for.
  return new Map([...images].filter(([key]) => builds.some(({ service }) => service === key)));
}
