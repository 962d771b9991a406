/** Plans a command for the dashboard, as its user, and submits and follows it like any client (ADR 79). */
import { errorText } from '../../../base/log.js';
import { ApiError, badRequest } from '../../../api/errors.js';
import type { ProjectCommand, ProjectMessage } from '../../../api/skein/project-commands.js';
import { ReportedError, type Report } from '../../../compose/deploy/environment.js';
import { restart, start, stop } from '../../../compose/deploy/commands/lifecycle.js';
import { untilIdle } from '../../../compose/deploy/operation/submit.js';
import { ProjectClient } from '../../../compose/deploy/project-client.js';
import { rewind } from '../../../compose/deploy/commands/rewind.js';
import { rollback } from '../../../compose/deploy/commands/rollback.js';
import type { Session } from '../../../compose/deploy/session.js';
import { answerHeaders } from '../../../control/apiserver/http/response.js';
import type { RouteCall } from '../../../control/apiserver/http/routes.js';
import type { ConnectAs } from './own-api.js';
import type { Random } from '../../../base/random.js';
import type { Caller } from './operation-calls.js';
import { update } from '../../../compose/deploy/images/update.js';

/** The default of the commands' `--timeout`. */
const TIMEOUT_MS = 5 * 60_000;
const MAX_COMMANDS = 8;
const MAX_COMMANDS_PER_NAMESPACE = 3;
const MAX_OUTPUT_BYTES = 2 ** 20;

const running: string[] = [];

async function carryOut(
  session: Session,
  command: ProjectCommand,
  query: URLSearchParams,
  send: (one: ProjectMessage) => void,
) {
  const options = query.has('dryRun') ? { dryRun: true as const } : {};
  if (options.dryRun) send({ type: 'plan', after: (await untilIdle(session))?.id ?? '' });
  const to = query.has('to') ? Number(query.get('to')) : undefined;
  // The user has agreed to the dry run, and no operation has come since.
  const approve = () => Promise.resolve();
  if (command === 'update') return update(session, { ...options, services: [] });
  if (command === 'rollback') return rollback(session, { ...options, to });
  if (command === 'rollbackData') return rollback(session, { ...options, to, approveData: approve });
  if (command === 'rewind') return rewind(session, { ...options, volumes: [], to: { pointMs: to ?? 0 }, approve });
  return { restart, start, stop }[command](session, { ...options, services: [], source: undefined, isByName: true });
}

export async function serveCommand(
  caller: Caller & { readonly random: Random; readonly connectAs: ConnectAs },
  command: ProjectCommand,
  { response, url }: RouteCall,
): Promise<void> {
  const { clock, random, namespace, project, user } = caller;
  const query = url.searchParams;
  if (!/^\d{1,15}$/.test(query.get('to') ?? (command === 'rewind' ? '' : '1'))) throw badRequest('to must be a number');
  if (running.length >= MAX_COMMANDS || running.filter((one) => one === namespace).length >= MAX_COMMANDS_PER_NAMESPACE)
    throw new ApiError(429, 'TooManyRequests', 'this peer follows too many commands; try again when one has ended');
  let bytes = 0;
  const send = (message: ProjectMessage) => {
    const line = Buffer.from(`${JSON.stringify(message)}\n`);
    if (!left.signal.aborted && ((bytes += line.length) <= MAX_OUTPUT_BYTES || message.type === 'end'))
      response.write(line);
  };
  const report: Report = {
    progress: (text) => send({ type: 'progress', text }),
    warning: (text) => send({ type: 'warning', text }),
    failure: (error) => send({ type: 'failure', text: `${errorText(error)}\n` }),
  };
  const left = new AbortController();
  response.once('close', () => left.abort());
  running.push(namespace);
  try {
    const http = await caller.connectAs(user);
    response.writeHead(200, answerHeaders({ contentType: 'application/x-ndjson' }));
    response.flushHeaders();
    const client = new ProjectClient(http, clock, project, namespace);
    const session = { client, clock, random, report, timeoutMs: TIMEOUT_MS, after: query.get('after') ?? undefined };
    const ok = await carryOut(session, command, query, send).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof ReportedError)) report.failure(error);
        return false;
      },
    );
    http.close();
    send({ type: 'end', ok });
    response.end();
  } finally {
    running.splice(running.indexOf(namespace), 1);
  }
}
