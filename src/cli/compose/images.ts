/** Builds a project's images with the user's Docker, and pushes them to the cluster's registry. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { parseRepository } from '../../api/registry/names.js';
import type { HttpClient } from '../../client/http-client.js';
import { invocationOf, type Build } from '../../compose/translate/builds.js';
import { objectName } from '../../compose/translate/names.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { pushImage } from '../images/push.js';
import { printable } from '../printers/printable.js';
import { OWN_ARCH } from '../release-archives.js';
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
    throw new CliError(`${service} has build, which needs Docker on this machine: ${systemText(cause)}`, 1, { cause });
  });
  // Docker may fail before it reads its input; its exit code reports that.
  docker.stdin.on('error', () => undefined).end(input);
  for (const output of [docker.stdout, docker.stderr])
    output.setEncoding('utf8').on('data', (text: string) => context.stderr.write(text));
  const [code] = (await once(docker, 'close')) as [number | null];
  if (code !== 0) throw new CliError(`${service}: docker build failed`);
}

/** The images, pinned by digest, by service. */
export async function buildImages(
  builds: readonly Build[],
  client: HttpClient,
  namespace: string,
  context: CliContext,
): Promise<Map<string, string>> {
  const images = new Map<string, string>();
  if (builds.length === 0) return images;
  const nodes = await architecturesOf(client);
  for (const build of builds) {
    const repository = parseRepository(`${namespace}/${objectName(build.service)}`);
    if (!repository) throw new CliError(`${build.service} cannot be the name of an image`);
    context.stdout.write(`${build.service}: building\n`);
    await dockerBuild(forNodes(build, nodes, OWN_ARCH), context);
    const check = (architecture: string | undefined) => {
      const warning = checkArchitecture(build, architecture, nodes);
      if (warning !== undefined) context.stderr.write(`Warning: ${warning}\n`);
    };
    const docker = build.tag.split('/').at(-1)?.includes(':') ? build.tag : `${build.tag}:latest`;
    const { image, blobs, sentBlobs, sentBytes } = await pushImage(
      client.connection,
      { docker },
      { repository, tag: 'latest', check },
      context,
    );
    context.stdout.write(
      `${build.service}: sent ${sentBlobs} of ${blobs} blobs (${(sentBytes / 2 ** 20).toFixed(1)} MiB)\n`,
    );
    images.set(build.service, image);
  }
  return images;
}
