/** Brings one message to one receiver. No redirect is followed, and no answer is quoted. */
import { once } from 'node:events';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Receiver } from '../../../api/alerts/receiver.js';
import { CONNECT_OPTIONS } from './connection.js';
import { DeliveryError } from './failure.js';
import { partsOf, requestOf } from './formats.js';
import type { Message } from './message.js';
import { trusting } from '../../../base/ca-bundle.js';

/** Resolves when the receiver has accepted the message, and rejects soon after the signal aborts. */
export type Transport = (receiver: Receiver, message: Message, signal: AbortSignal) => Promise<void>;

export const networkTransport: Transport = async (receiver, message, signal) => {
  if (receiver.type === 'smtp') return (await import('./smtp.js')).sendMail(receiver, message, signal);
  for (const part of partsOf(message, receiver)) await request(receiver, part, signal);
};

/** Healthchecks answers a ping for a check that does not exist with 200 and this text. */
const UNKNOWN_CHECK = 'OK (not found)';

const isUnknownCheck = async (answer: IncomingMessage) =>
  Number(answer.headers['content-length']) <= UNKNOWN_CHECK.length + 2 && (await text(answer)).trim() === UNKNOWN_CHECK;

const request: Transport = async (receiver, message, signal) => {
  const { url, body } = requestOf(message, receiver);
  const sent = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, {
    method: body ? 'POST' : 'GET',
    headers: { 'user-agent': 'skein', ...(body ? { 'content-type': 'application/json' } : {}) },
    agent: false,
    ...CONNECT_OPTIONS,
    signal,
    ...trusting(receiver.ca),
  });
  try {
    sent.on('error', () => undefined).end(body && JSON.stringify(body));
    // An answer that switches protocols closes the request without a response or an error.
    const [answer] = (await Promise.race([once(sent, 'response'), once(sent, 'close')])) as [IncomingMessage?];
    const status = answer?.statusCode ?? 0;
    if (receiver.type === 'heartbeat' && answer && (await isUnknownCheck(answer)))
      throw new DeliveryError('the monitor does not know this check');
    if (status >= 200 && status < 300) return;
    const note = status >= 300 && status < 400 ? '; redirects are not followed' : '';
    const retryAfterMs = (Number(answer?.headers['retry-after']) || 0) * 1000;
    throw new DeliveryError(answer ? `it answered HTTP ${status}${note}` : 'it gave no HTTP answer', { retryAfterMs });
  } finally {
    sent.destroy();
  }
};
