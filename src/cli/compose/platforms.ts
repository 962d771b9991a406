/** Makes sure that what is built on one computer can run on the cluster's nodes. */
import { isForbidden } from '../../api/errors.js';
import { NODES } from '../../api/resource.js';
import type { HttpClient } from '../../client/http-client.js';
import type { Build } from '../../compose/translate/builds.js';
import { CliError } from '../failure.js';

export interface Architectures {
  /** The most common first. */
  readonly names: readonly string[];
  /** False for a user who may not list the nodes: only the peer that answers is known. */
  readonly isComplete: boolean;
}

export async function architecturesOf(client: HttpClient): Promise<Architectures> {
  try {
    const counts = new Map<string, number>();
    for (const { metadata } of (await client.list(NODES)).items) {
      const name = metadata.labels?.['kubernetes.io/arch'];
      if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
    }
    const names = [...counts].sort((a, b) => b[1] - a[1] || a[0].localeCompare(b[0])).map(([name]) => name);
    return { names, isComplete: names.length > 0 };
  } catch (error) {
    if (!isForbidden(error)) throw error;
    const { platform = '' } = await client.connection.json<{ platform?: string }>({ path: '/version' });
    return { names: platform.split('/').slice(1, 2), isComplete: false };
  }
}

const namesPlatform = ({ args }: Build) => args.some((arg) => arg.startsWith('--platform='));

/** Pure. The build is left alone if its file names a platform, or if a node has this computer's CPU. */
export function forNodes(build: Build, { names }: Architectures, own: string): Build {
  const [commonest] = names;
  if (commonest === undefined || names.includes(own) || namesPlatform(build)) return build;
  return { ...build, args: [`--platform=linux/${commonest}`, ...build.args] };
}

/** Pure. Throws if no node can run the image, and returns a warning if only some can. */
export function checkArchitecture(build: Build, built: string | undefined, nodes: Architectures): string | undefined {
  const { service } = build;
  if (built === undefined || nodes.names.every((name) => name === built)) return undefined;
  // A node may run an image of an older CPU of its family, and the file has asked for one.
  if (namesPlatform(build) && ['386', 'arm'].includes(built)) return undefined;
  if (nodes.isComplete && !nodes.names.includes(built))
    throw new CliError(
      `${service}: the image is for ${built}, and the nodes are ${nodes.names.join(' and ')}. Nothing was changed. ` +
        `Set platform: linux/${nodes.names[0]} for the service, and let your Docker build for that platform`,
    );
  if (namesPlatform(build)) return undefined;
  return `${service}: the image runs only on ${built} nodes; set platform: linux/${built} to keep the service on them`;
}
