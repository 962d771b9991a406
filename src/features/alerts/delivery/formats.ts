/** Writes a message for each type of receiver, so that no text in it is read as markup, a mention or a header. Pure. */
import { createHash } from 'node:crypto';
import { topicOf, type Receiver } from '../../../api/alerts/receiver.js';
import { rfc3339 } from '../../../base/clock.js';
import type { Item, Message } from './message.js';

/** The most bytes of text in one message. Discord allows 2,000 characters, ntfy 4,096 bytes, Slack 4,000 in a post. */
export const MAX_BYTES = { slack: 3_500, discord: 1_600, ntfy: 3_500, smtp: 100_000 } as const;

const labelOf = ({ status, isNotice }: Item) => (isNotice ? 'NOTICE' : status.toUpperCase());

export function subjectOf({ items }: Message, { cluster }: Pick<Receiver, 'cluster'>): string {
  const [first] = items;
  const more = items.length > 1 ? ` (and ${items.length - 1} more)` : '';
  // Mail clients and ntfy decode `=?charset?…?=` in a subject, which could bring back control characters.
  return `[${cluster}] ${first ? `${labelOf(first)}: ${first.title}` : ''}${more}`.replaceAll('=?', '= ?');
}

function linesOf(item: Item): string[] {
  const { title, sinceMs, endedMs, cause, remedy, message, effects } = item;
  const time = endedMs === undefined ? `since ${rfc3339(sinceMs)}` : `${rfc3339(sinceMs)} to ${rfc3339(endedMs)}`;
  return [
    `${labelOf(item)}: ${title} (${item.isNotice ? rfc3339(sinceMs) : time})`,
    ...(cause ? [`Cause: ${cause}`] : []),
    ...(remedy ? [`Fix: ${remedy}`] : []),
    ...effects.map((effect) => `- ${effect}`),
    ...(message && message !== cause ? [`Reported: ${message}`] : []),
  ];
}

const CUT = '… `skein alerts list` shows all that fires.';

/**
 * Returns the text within `maxBytes` after escaping. The first line of each item takes precedence over the details of
 * any, so that a long item hides no other.
 */
export function textOf(message: Message, maxBytes: number, escape = (line: string) => line): string {
  const link = message.link ? ` Dashboard: ${message.link}` : '';
  const footer = escape(`Sent by ${message.nodeName} of cluster ${message.clusterId}.${link}`);
  const blocks = message.items.map((item) => ({ lines: linesOf(item).map(escape), shown: [] as string[] }));
  let left = maxBytes - Buffer.byteLength(footer + escape(CUT)) - 2;
  const show = (shown: string[], line: string) => {
    const bytes = Buffer.byteLength(line) + 2;
    if (bytes > left) return;
    shown.push(line);
    left -= bytes;
  };
  const [first] = blocks;
  // The cause and fix of the first item, which the subject names, come before the other titles.
  for (const line of first?.lines.splice(0, 3) ?? []) show(first?.shown ?? [], line);
  for (const { lines, shown } of blocks.slice(1)) show(shown, lines.shift() ?? '');
  for (const { lines, shown } of blocks) for (const line of shown.length > 0 ? lines : []) show(shown, line);
  const count = blocks.reduce((sum, { shown }) => sum + shown.length, 0);
  const isCut = count < message.items.reduce((sum, item) => sum + linesOf(item).length, 0);
  const paragraphs = blocks.filter(({ shown }) => shown.length > 0).map(({ shown }) => shown.join('\n'));
  return [...paragraphs, ...(isCut ? [escape(CUT)] : []), footer].join('\n\n');
}

/**
 * Incident tools keep one incident for each `groupKey` until it is resolved. Notices never are, so a webhook gets them
 * in a request of their own, with a new key.
 */
export function partsOf(message: Message, { type }: Receiver): Message[] {
  if (type !== 'webhook') return [message];
  return Array.from(Map.groupBy(message.items, ({ isNotice }) => isNotice === true).values(), (items) => ({
    ...message,
    items,
  }));
}

/** Version 4 of the JSON that Alertmanager sends to a webhook. */
function alertmanager(message: Message, { name, cluster }: Receiver) {
  const { group, clusterId, nodeName } = message;
  const groupLabels = { cluster, cluster_id: clusterId, group };
  const alerts = message.items.map((item) => {
    const { key, rule, about, severity, title, cause, remedy, effects, sinceMs, endedMs } = item;
    return {
      status: item.status,
      labels: defined({ alertname: rule, severity, ...about, ...groupLabels, notice: item.isNotice ? 'true' : '' }),
      annotations: defined({
        summary: title,
        description: cause,
        fix: remedy,
        message: item.message,
        effects: effects.join('\n'),
        sender: nodeName,
      }),
      startsAt: rfc3339(sinceMs),
      endsAt: endedMs === undefined ? '0001-01-01T00:00:00Z' : rfc3339(endedMs),
      generatorURL: '',
      fingerprint: createHash('sha256').update(`${clusterId}/${key}`).digest('hex').slice(0, 16),
    };
  });
  const own = message.items.every(({ isNotice }) => isNotice) ? `,notice="${alerts[0]?.fingerprint}"` : '';
  return {
    version: '4',
    groupKey: `{}:{cluster_id="${clusterId}",group="${group}"${own}}`,
    truncatedAlerts: 0,
    status: alerts.some(({ status }) => status === 'firing') ? 'firing' : 'resolved',
    receiver: name,
    groupLabels,
    commonLabels: common(alerts.map(({ labels }) => labels)),
    commonAnnotations: common(alerts.map(({ annotations }) => annotations)),
    externalURL: message.link ?? '',
    alerts,
  };
}

type Pairs = Readonly<Record<string, string | undefined>>;

const defined = (pairs: Pairs): Pairs => Object.fromEntries(Object.entries(pairs).filter(([, value]) => value));

const common = ([first = {}, ...others]: readonly Pairs[]): Pairs =>
  Object.fromEntries(Object.entries(first).filter(([key, value]) => others.every((other) => other[key] === value)));

/** Servers that imitate Slack find mentions and Markdown links in plain text. A zero-width space breaks both. */
const forSlack = (line: string) =>
  line
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('@', '@\u200b')
    .replaceAll('](', ']\u200b(');

/** Discord's text is a code block, which only backticks can end. */
const forDiscord = (line: string) => line.replaceAll('`', "'").replaceAll('@', '@\u200b');

/** Returns the HTTP request for any receiver but one of mail. A request without a body is a GET. */
export function requestOf(message: Message, receiver: Receiver): { readonly url: URL; readonly body?: object } {
  const { type, url, cluster } = receiver;
  switch (type) {
    case 'webhook':
      return { url, body: alertmanager(message, receiver) };
    case 'slack': {
      const text = `[${cluster}] ${textOf(message, MAX_BYTES.slack, forSlack)}`;
      const off = { mrkdwn: false, link_names: false, unfurl_links: false, unfurl_media: false };
      return { url, body: { text, parse: 'none', ...off } };
    }
    case 'discord': {
      const content = `\`\`\`\n[${cluster}] ${textOf(message, MAX_BYTES.discord, forDiscord)}\n\`\`\``;
      // Without `wait`, Discord reports success before it has stored the message.
      const confirmed = new URL(url);
      confirmed.searchParams.set('wait', 'true');
      // The flag is SUPPRESS_EMBEDS.
      return { url: confirmed, body: { content, allowed_mentions: { parse: [] }, flags: 4 } };
    }
    case 'ntfy': {
      // JSON goes to the server's root, and keeps all text out of the headers.
      const root = new URL(url);
      root.pathname = url.pathname.slice(0, -topicOf(url).length);
      const isUrgent = message.items[0]?.status === 'firing' && message.items[0].severity === 'critical';
      const [title, text] = [subjectOf(message, receiver), textOf(message, MAX_BYTES.ntfy)];
      const body = { topic: topicOf(url), title, message: text, priority: isUrgent ? 4 : 3 };
      return { url: root, body: { ...body, ...(message.link && { click: message.link }) } };
    }
    case 'heartbeat':
    case 'smtp':
      return { url };
  }
}
