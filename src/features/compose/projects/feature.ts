/**
 * Runs `restart`, `stop`, `start`, `rollback` and `rewind` of a Compose project for the dashboard (ADR 79). Each
 * command runs in a process of its own, which calls this peer's API with the caller's token and has no other
 * credentials. A command goes on when its caller leaves, and ends with the agent.
 */
import { fork } from 'node:child_process';
import { ApiError, badRequest, notFoundPath } from '../../../api/errors.js';
import { dns1123Label } from '../../../api/names.js';
import { DEPLOYMENTS, SECRETS } from '../../../api/resource.js';
import {
  PROJECT_COMMANDS,
  PROJECTS_PATH,
  type ProjectMessage,
  type ProjectRequest,
} from '../../../api/skein/project-commands.js';
import type { Target } from '../../../control/apiserver/http/access.js';
import type { ApiRequest } from '../../../control/apiserver/http/messages.js';
import { answerHeaders } from '../../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../../control/apiserver/http/routes.js';
import type { Feature } from '../../feature.js';

export interface ProjectCommandsDeps {
  /** The URL of this peer's API, and the PEM of its CA. */
  readonly ownApi: () => { readonly server: string; readonly ca: string };
}

/** The one message that the process gets. */
export type Assignment = ProjectRequest & ReturnType<ProjectCommandsDeps['ownApi']> & { readonly token: string };

const MAX_COMMANDS = 3;
const MAX_COMMANDS_PER_NAMESPACE = 2;
const MAX_HEAP_MIB = 192;
const MAX_OUTPUT_BYTES = 2 ** 20;
const MAX_RUN_MS = 30 * 60_000;

function requestOf({ pathname, searchParams }: URL): ProjectRequest | undefined {
  const [namespace = '', project = '', word, ...more] = pathname.slice(PROJECTS_PATH.length + 1).split('/');
  const command = PROJECT_COMMANDS.find((one) => one === word);
  const isValid = more.length === 0 && dns1123Label(namespace).length === 0 && /^[\w-]{1,253}$/.test(project);
  const to = searchParams.get('to') ?? '';
  const point = /^\d{1,15}$/.test(to) && { toMs: Number(to) };
  if (!command || !isValid || (command === 'rewind' && !point)) return undefined;
  return { namespace, project, command, isDryRun: searchParams.has('dryRun'), ...point };
}

/** This only decides who may start a process. Each request of that process is authorized by itself. */
function targetOf(url: URL): Target | undefined {
  const { namespace, command } = requestOf(url) ?? {};
  if (namespace === undefined) return undefined;
  const [verb, { group, version, resource }] =
    command === 'versions' ? (['list', SECRETS] as const) : (['patch', DEPLOYMENTS] as const);
  return { verb, path: { group, version, resource, namespace, name: '', subresource: '', rest: '' } };
}

function tokenOf({ headers, rawHeaders }: ApiRequest): string {
  // The command would have the rights of the token, and not those of the impersonated user.
  if (rawHeaders.some((text, at) => at % 2 === 0 && text.toLowerCase().startsWith('impersonate-')))
    throw badRequest('a command of a project cannot impersonate a user');
  const [, token] = /^bearer (\S+)$/i.exec(headers.authorization ?? '') ?? [];
  if (token === undefined) throw badRequest('a command of a project needs a bearer token');
  return token;
}

/** Resolves with whether the command has succeeded. The token travels in a message, so no other process sees it. */
function run(assignment: Assignment, send: (message: ProjectMessage) => void): Promise<boolean> {
  return new Promise((resolve) => {
    let ok: boolean | undefined;
    const end = (why: string) => {
      if (ok === undefined) send({ type: 'failure', text: `${why}; run it in a terminal\n` });
      resolve((ok ??= false));
    };
    fork(new URL('./project-process.js', import.meta.url), {
      stdio: 'ignore',
      execArgv: [...process.execArgv, `--max-old-space-size=${MAX_HEAP_MIB}`],
      timeout: MAX_RUN_MS,
      killSignal: 'SIGKILL',
    })
      .on('message', (message: ProjectMessage) => (message.type === 'end' ? (ok = message.ok) : send(message)))
      .on('error', ({ message }) => end(`the command could not be started (${message})`))
      .on('close', () => end('the command was interrupted, or exceeded its memory or time'))
      .send(assignment);
  });
}

export function projectRoutes(deps: ProjectCommandsDeps): Route[] {
  const running = new Set<ProjectRequest>();

  async function serve({ request, response, url }: RouteCall): Promise<void> {
    const asked = requestOf(url);
    if (!asked) throw notFoundPath();
    const token = tokenOf(request);
    const own = [...running].filter(({ namespace }) => namespace === asked.namespace);
    if (running.size >= MAX_COMMANDS || own.length >= MAX_COMMANDS_PER_NAMESPACE)
      throw new ApiError(429, 'TooManyRequests', 'this peer runs too many commands; try again when one has ended');
    let isOpen = true;
    let bytes = 0;
    response.once('close', () => (isOpen = false));
    const send = (message: ProjectMessage) => {
      const line = Buffer.from(`${JSON.stringify(message)}\n`);
      bytes += line.length;
      if (isOpen && (bytes <= MAX_OUTPUT_BYTES || message.type === 'end')) response.write(line);
    };
    response.writeHead(200, answerHeaders({ contentType: 'application/x-ndjson' }));
    response.flushHeaders();
    running.add(asked);
    const ok = await run({ ...asked, ...deps.ownApi(), token }, send).finally(() => running.delete(asked));
    send({ type: 'end', ok });
    response.end();
  }

  const path = `${PROJECTS_PATH}/*`;
  return [{ methods: ['POST'], path, access: targetOf, body: 'none', deadlineMs: 'none', longRunning: true, serve }];
}

export const createProjectCommands = (deps: ProjectCommandsDeps): Feature => ({ routes: projectRoutes(deps) });
