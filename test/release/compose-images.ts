/** Images of real programs for Compose projects. */
import assert from 'node:assert/strict';
import { basename, dirname } from 'node:path';
import type { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { copyImages } from '../e2e/harness/containerd.js';

/** Runs a command that loads an image, for each host that lacks it. */
export const load = ({ lab }: Cluster, hosts: readonly number[], image: string, program: string, args: string[]) =>
  Promise.all(
    hosts.map(async (host) => {
      if (await lab.docker(host, 'images', '-q', image)) return;
      await must(program, args, { env: { DOCKER_HOST: lab.dockerHost(host) }, timeoutMs: 300_000 });
    }),
  );

export async function loadTraefik(cluster: Cluster, hosts: readonly number[]): Promise<void> {
  const program = process.env['TRAEFIK'] ?? assert.fail('set TRAEFIK to the path of the program');
  // The program needs no library, but the dynamic loader.
  const script =
    'tar -C "$0" -ch "$1" /lib*/ld-linux*.so.* | docker import --change "ENTRYPOINT [\\"/$1\\"]" - traefik:skein';
  const args = ['-c', script, dirname(program), basename(program)];
  await load(cluster, hosts, 'traefik:skein', 'sh', args);
  await copyImages(cluster.lab, hosts, ['traefik:skein']);
}
