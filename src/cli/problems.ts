/** Reads and prints the cluster's list of problems. */
import { ApiError } from '../api/errors.js';
import { MAX_TEXT, PROBLEMS_PATH, type Problem, type ProblemList } from '../api/problems/problem.js';
import { counted, oneLine } from '../api/problems/text.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { systemText } from './failure.js';

const MAX_PRINTED = 20;

/** Returns undefined if the peer has a release without the list. */
export async function readProblems({ connection }: HttpClient, namespace?: string): Promise<ProblemList | undefined> {
  try {
    return await connection.json<ProblemList>({ path: PROBLEMS_PATH, query: { namespace } });
  } catch (error) {
    if (error instanceof ApiError && (error.code === 404 || error.code === 403)) return undefined;
    throw error;
  }
}

function problemText({ severity, title, podCount = 0, cause, remedy, message }: Problem): string {
  const line = (label: string, text: string) => `${label}: ${oneLine(text, MAX_TEXT)}\n`;
  return (
    line(severity === 'critical' ? 'Critical' : 'Warning', podCount > 1 ? `${title} (${podCount} pods)` : title) +
    line('    Cause', cause) +
    (message && message !== cause ? line('    Reported', message) : '') +
    line('    Fix', remedy)
  );
}

export function problemsText({ items, omitted }: ProblemList): string {
  const shown = items.slice(0, MAX_PRINTED);
  const more = items.length - shown.length + omitted;
  const rest = more > 0 ? `${counted(more, 'more problem')}: see \`skein status -o json\`.\n` : '';
  return shown.map(problemText).join('') + rest;
}

/** Ends a deployment with the problems of the cluster and of its namespace. It never fails the deployment. */
export async function printProblems(client: HttpClient, namespace: string, { stderr }: CliContext): Promise<void> {
  try {
    const list = await readProblems(client, namespace);
    if (list) stderr.write(problemsText(list));
  } catch (error) {
    stderr.write(`Warning: the cluster's problems are unknown: ${oneLine(systemText(error), MAX_TEXT)}\n`);
  }
}
