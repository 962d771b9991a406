/**
 * Ubuntu offers Docker as a snap, whose sandbox hides the host's /var/lib. Every container of a pod mounts files from
 * there.
 */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';

export const DOCKER_SNAP_PROBLEM =
  'Docker Engine is installed as a snap, which cannot mount files from the data directory into containers';

const TIMEOUT_MS = 10_000;

/** False as well when the engine does not answer or is not local: the ping reports that. */
export async function isDockerSnap(dockerHost: string): Promise<boolean> {
  const socketPath = /^unix:\/\/(.+)$/.exec(dockerHost)?.[1];
  if (socketPath === undefined) return false;
  const request = get({ socketPath, path: '/info', agent: false, timeout: TIMEOUT_MS });
  request.on('timeout', () => request.destroy()).on('error', () => undefined);
  try {
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    const { DockerRootDir: root } = (await json(response)) as { readonly DockerRootDir?: unknown };
    return typeof root === 'string' && root.startsWith('/var/snap/');
  } catch {
    return false;
  }
}
