/** Has the peer run a command on a Compose project, as the user who signed in. */
import type { ProjectHistory, ProjectMessage, ProjectRequest } from '../../api/skein/project-commands.js';
import type { Api } from './api.js';
import { eachLine } from './json-lines.js';
import { PROJECTS_PATH, type Followed } from '../../api/skein/projects.js';

const pathOf = (...words: string[]) => [PROJECTS_PATH, ...words.map(encodeURIComponent)].join('/');

export const readHistory = async (api: Api, namespace: string, project: string): Promise<ProjectHistory> =>
  (await (
    await api.request(pathOf(namespace, project, 'history'), { method: 'POST', isRead: true })
  ).json()) as ProjectHistory;

/** Resolves with whether the command has succeeded. Rejects if it was refused, or if its result is unknown. */
export async function runCommand(
  api: Api,
  { namespace, project, command, isDryRun, to, after }: ProjectRequest,
  onMessage: (message: ProjectMessage) => void,
): Promise<boolean> {
  const path = pathOf(namespace, project, command);
  const given = { dryRun: isDryRun || undefined, to, after };
  const pairs = Object.entries(given).flatMap(([key, value]) => (value === undefined ? [] : [[key, String(value)]]));
  const query = new URLSearchParams(pairs).toString();
  const response = await api.request(query ? `${path}?${query}` : path, { method: 'POST' });
  let ok: boolean | undefined;
  const cause = await eachLine(response, (line) => {
    const message = JSON.parse(line) as ProjectMessage;
    if (message.type === 'end') ok = message.ok;
    else onMessage(message);
  }).catch((error: unknown) => error);
  if (ok !== undefined) return ok;
  throw new Error('The connection to the peer was lost, but the operation goes on in the cluster.', { cause });
}

/** Resolves with all messages of a command that changes nothing, or rejects with its failure. */
export async function askCommand(api: Api, request: Omit<ProjectRequest, 'isDryRun'>): Promise<ProjectMessage[]> {
  const messages: ProjectMessage[] = [];
  if (await runCommand(api, { ...request, isDryRun: true }, (one) => messages.push(one))) return messages;
  throw new Error(messages.flatMap((one) => (one.type === 'failure' ? one.text.trimEnd() : [])).join('\n'));
}

/** Resolves with the lines of an operation from the number `from` on, as soon as there are some. */
export const followOperation = (
  api: Api,
  { namespace, project }: Pick<ProjectRequest, 'namespace' | 'project'>,
  body: { readonly id: string; readonly from: number },
  signal: AbortSignal,
): Promise<Followed> => api.json(pathOf(namespace, project, 'follow'), { method: 'POST', isRead: true, body, signal });
