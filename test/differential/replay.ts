/** Sends recorded requests to skein and lists the answers that differ. */
import { json } from './documents.js';
import type { Exchange, Group } from './groups.js';
import { INTENDED, type Intended } from './intended.js';
import type { Recorded, Recording } from './recording.js';
import { createNamespace, NAMESPACE, type Answer, type Server } from './server.js';
import { startSkein } from './skein-server.js';
import { isAccepted, judge, messageOf, type Verdict } from './verdict.js';

export interface Disagreement extends Verdict {
  readonly group: string;
  readonly label: string;
  readonly request?: Exchange['request'] | undefined;
  readonly kubernetes: string;
  readonly skein: string;
}

export interface Outcome {
  readonly compared: number;
  readonly intended: number;
  readonly disagreements: readonly Disagreement[];
}

/** Tables show ages, so the server's clock is set to the start of the day on which they were recorded. */
export async function startReplayServer(recording: Recording): Promise<Server> {
  const day = recording('scenario tables')?.[0]?.day;
  const server = await startSkein(day === undefined ? Date.now() : Date.parse(day));
  await createNamespace(server, NAMESPACE);
  return server;
}

const brief = (answer: Answer): string =>
  [answer.code, isAccepted(answer) ? '' : messageOf(answer).slice(0, 1500), ...answer.warnings].join(' ');

/** Stands for the answer to a request that a scenario makes only of what the server has accepted or listed. */
const NOT_SENT: Answer = { code: 404, body: { message: 'not sent' }, warnings: [] };

const applies = (one: Intended, request: string): boolean => one.requests.test(request);

export async function replay(server: Server, group: Group, recorded: readonly Recorded[]): Promise<Outcome> {
  const mutations = recorded.flatMap(({ mutation }) => mutation ?? []);
  let exchanges: Exchange[];
  try {
    exchanges = await group.send(server, mutations);
  } catch (error) {
    const failure = { group: group.name, label: '', kubernetes: '', skein: String(error) };
    return { compared: 1, intended: 0, disagreements: [{ rank: 'e', cause: 'could not be sent', ...failure }] };
  }
  const byLabel = new Map(exchanges.map((exchange) => [exchange.label, exchange]));
  const known = new Set<string>();
  const disagreements: Disagreement[] = [];
  let intended = 0;
  for (const { label, answer: theirs } of recorded) {
    const { request, answer = NOT_SENT, ignore } = byLabel.get(label) ?? {};
    const exceptions = INTENDED.filter((one) => applies(one, `${group.name}: ${label}`));
    const ignores = (at: string) => ignore?.test(at) === true || exceptions.some(({ paths }) => paths?.test(at));
    const warnings = answer.warnings.filter((text) => !exceptions.some((one) => one.warnings?.test(text)));
    const found = judge(theirs, { ...answer, warnings }, { sent: json(request?.body ?? ''), ignores, known });
    if (!found) continue;
    // The value of an expression comes back as the text of a refusal.
    const isValue =
      found.rank === 'd' && label.startsWith('evaluate ') && !messageOf(theirs).includes('evaluating rule');
    const verdict: Verdict = isValue ? { rank: 'c', cause: label } : found;
    const both = { kubernetes: brief(theirs), skein: brief(answer) };
    const isIntended = ({ kubernetes, skein }: Intended) =>
      (kubernetes ?? skein) && (kubernetes?.test(both.kubernetes) ?? true) && (skein?.test(both.skein) ?? true);
    if (verdict.rank !== 'e' && exceptions.some(isIntended)) intended++;
    else disagreements.push({ ...verdict, group: group.name, label, request, ...both });
  }
  return { compared: recorded.length, intended, disagreements };
}
