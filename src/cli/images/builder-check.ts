/** What an administrator has to know before a node builds for someone else. */
import { ApiError, isNotFound } from '../../api/errors.js';
import { NODES } from '../../api/resource.js';
import { BUILDS_PREFIX } from '../../api/skein/builds.js';
import type { HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { printable } from '../printers/printable.js';

/** Throws if the node cannot build. */
export async function checkBuilder(client: HttpClient, node: string, { stderr }: CliContext) {
  const found = node && (await client.get(NODES, '', node).catch(unless(isNotFound)));
  if (!found) throw new CliError(`there is no node ${printable(node)}; see skein get nodes`);
  const runtime = found.status?.nodeInfo?.containerRuntimeVersion ?? '';
  if (/^(?:process|fake):/.test(runtime))
    throw new CliError(`a build needs a container runtime, but ${node} runs ${printable(runtime)}`);
  // A node that is away, or of the release before, cannot be asked.
  const answer = await client.connection
    .json<{ problem?: string }>({ path: BUILDS_PREFIX + encodeURIComponent(node) })
    .catch(unless((error) => error instanceof ApiError));
  if (!answer) stderr.write(`Warning: ${node} does not say whether it can build\n`);
  else if (answer.problem) stderr.write(`Warning: ${node} cannot build: ${printable(answer.problem)}\n`);
}
