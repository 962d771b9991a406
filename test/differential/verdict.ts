/** Decides whether two answers to one request agree; if not, how badly and why. */
import { isContainer, json, listAt, textAt, valueAt } from './documents.js';
import type { Answer } from './server.js';

/** The worst first. */
export const RANKS = {
  e: 'skein fails (5xx)',
  a: 'skein refuses what Kubernetes accepts',
  b: 'skein accepts what Kubernetes refuses',
  c: 'both accept, and the objects differ',
  w: 'the warnings differ',
  s: 'both refuse, with different status codes',
  f: 'both refuse, for different fields or reasons',
  m: 'managedFields differ',
  z: 'only one side shows a zero value',
  d: 'only the text differs',
} as const;

export type Rank = keyof typeof RANKS;

export interface Difference {
  readonly at: string;
  readonly kubernetes: unknown;
  readonly skein: unknown;
}

export interface Verdict {
  readonly rank: Rank;
  /** The same for requests that likely disagree for one reason. */
  readonly cause: string;
  readonly differences?: readonly Difference[];
}

function* differences(kubernetes: unknown, skein: unknown, at: string): Iterable<Difference> {
  if (isContainer(kubernetes) && isContainer(skein) && Array.isArray(kubernetes) === Array.isArray(skein)) {
    for (const key of new Set([...Object.keys(kubernetes), ...Object.keys(skein)])) {
      yield* differences(kubernetes[key], skein[key], Array.isArray(skein) ? `${at}[${key}]` : `${at}.${key}`);
    }
  } else if (kubernetes !== skein) yield { at, kubernetes, skein };
}

const general = (field: string): string =>
  field
    .replace(/\[[^\]]*\]/g, '[]')
    .replace(/^\.?(spec\.jobTemplate\.)?(spec\.)?template\.(?=spec)/, '')
    .replace(/(init|ephemeral)Containers/, 'containers')
    .replace(/(openAPIV3Schema)(\.properties\[\])+/, '$1');

const gist = (text: string): string =>
  text
    .replace(/"(\\.|[^"\\])*"/g, '"…"')
    .replace(/\{.*\}/s, '{…}')
    .replace(/-?\d+/g, 'N')
    .slice(0, 110);

export const isAccepted = ({ code }: Answer): boolean => code >= 200 && code < 300;
export const messageOf = ({ body }: Answer): string => textAt(body, 'message') || json(body);
const causesOf = ({ body }: Answer) => listAt(body, 'details', 'causes');
const isZero = (value: unknown): boolean => !value || (isContainer(value) && Object.values(value).every(isZero));

function refusal(answer: Answer): string {
  const [cause] = causesOf(answer);
  const field = textAt(cause, 'field');
  return field ? `${general(field)}: ${textAt(cause, 'reason')}` : `${answer.code} ${gist(messageOf(answer))}`;
}

/** A false or 0 that was sent and that Kubernetes keeps has a meaning. */
function isLost({ at, kubernetes }: Difference, sent: string): boolean {
  if (kubernetes !== false && kubernetes !== 0) return false;
  return sent.includes(`"${at.slice(at.lastIndexOf('.') + 1)}":${kubernetes}`);
}

export interface Comparison {
  /** The text of the request's body. */
  readonly sent: string;
  readonly ignores: (at: string) => boolean;
  /** Paths at which the group's first request differed. They are named last, so that they hide no other difference. */
  readonly known: Set<string>;
}

function ofAccepted(kubernetes: Answer, skein: Answer, { sent, ignores, known }: Comparison): Verdict | undefined {
  if (kubernetes.code !== skein.code)
    return { rank: 'c', cause: `status code ${kubernetes.code}, skein ${skein.code}` };
  const found = [...differences(kubernetes.body, skein.body, '')].filter(({ at }) => !ignores(at));
  const among = (rank: Rank, list: Difference[]): Verdict | undefined => {
    const first = list.find(({ at }) => !known.has(general(at))) ?? list[0];
    if (!first) return undefined;
    return { rank, cause: general(first.at), differences: [first, ...list.filter((one) => one !== first)].slice(0, 6) };
  };
  const owners = found.filter(({ at }) => at.includes('managedFields'));
  const rest = found.filter(({ at }) => !at.includes('managedFields'));
  const solid = rest.filter((one) => !(isZero(one.kubernetes) && isZero(one.skein)) || isLost(one, sent));
  const [warning] = [
    ...kubernetes.warnings.filter((text) => !skein.warnings.includes(text)).map((text) => `lacks ${text}`),
    ...skein.warnings.filter((text) => !kubernetes.warnings.includes(text)).map((text) => `adds ${text}`),
  ].map((text): Verdict => ({ rank: 'w', cause: gist(general(text.replace(/299 - "|"$/g, '').replace(/\\"/g, '"'))) }));
  const verdict = among('c', solid) ?? warning ?? among('m', owners) ?? among('z', rest);
  if (known.size === 0) for (const at of ['', ...found.map((one) => general(one.at))]) known.add(at);
  return verdict;
}

const firstMissing = (wanted: readonly string[], present: readonly string[]) =>
  wanted.find((text) => !present.includes(text));

function ofRefused(kubernetes: Answer, skein: Answer): Verdict | undefined {
  const codeOf = ({ code, body }: Answer) => `${code} ${json(valueAt(body, 'reason'))}`;
  if (codeOf(kubernetes) !== codeOf(skein)) {
    return { rank: 's', cause: `${codeOf(kubernetes)}, skein ${codeOf(skein)}: ${refusal(kubernetes)}` };
  }
  const listed = (answer: Answer, part: string) =>
    causesOf(answer).map((cause) => `${textAt(cause, 'field')}: ${textAt(cause, part)}`);
  const [theirs, ours] = [listed(kubernetes, 'reason'), listed(skein, 'reason')];
  const [lacks, adds] = [firstMissing(theirs, ours), firstMissing(ours, theirs)];
  if (lacks ?? adds) {
    const parts = [lacks && `lacks ${general(lacks)}`, adds && `adds ${general(adds)}`];
    return { rank: 'f', cause: parts.filter(Boolean).join(', ') };
  }
  const texts = (answer: Answer) => (theirs.length > 0 ? listed(answer, 'message') : [messageOf(answer)]);
  const text = firstMissing(texts(kubernetes), texts(skein)) ?? firstMissing(texts(skein), texts(kubernetes));
  return text === undefined ? undefined : { rank: 'd', cause: gist(general(text)) };
}

export function judge(kubernetes: Answer, skein: Answer, comparison: Comparison): Verdict | undefined {
  if ((skein.code >= 500 || skein.code === 0) && kubernetes.code < 500) {
    return { rank: 'e', cause: gist(messageOf(skein)) };
  }
  if (isAccepted(kubernetes)) {
    return isAccepted(skein) ? ofAccepted(kubernetes, skein, comparison) : { rank: 'a', cause: refusal(skein) };
  }
  return isAccepted(skein) ? { rank: 'b', cause: refusal(kubernetes) } : ofRefused(kubernetes, skein);
}
