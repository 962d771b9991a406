/** What an administrator has to know before a node builds for someone else. */
import { isNotFound } from '../../api/errors.js';
import { NODES } from '../../api/resource.js';
import type { HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import { LEAST_BUILDAH } from '../../platform/host/program-versions.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { printable } from '../printers/printable.js';

/** Throws if the node cannot build. `who` gets the right to. */
export async function checkBuilder(client: HttpClient, node: string, who: string, { stderr }: CliContext) {
  const found = node && (await client.get(NODES, '', node).catch(unless(isNotFound)));
  if (!found) throw new CliError(`there is no node ${printable(node)}; see skein get nodes`);
  const runtime = found.status?.nodeInfo?.containerRuntimeVersion ?? '';
  if (/^(?:process|fake):/.test(runtime))
    throw new CliError(`a build needs a container runtime, but ${node} runs ${printable(runtime)}`);
  const buildah = `Buildah ${LEAST_BUILDAH} or later`;
  stderr.write(
    runtime.startsWith('docker:')
      ? `Warning: unless ${node} has ${buildah}, ${who} can now read every image on it, and fetch URLs from its network\n`
      : `Builds on ${node} need ${buildah} there.\n`,
  );
}
