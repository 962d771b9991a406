/** Brings one message to one receiver. No redirect is followed, and the body of an answer is not read. */
import { once } from 'node:events';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Receiver } from '../../api/alerts/receiver.js';
import { DeliveryError } from './failure.js';
import { requestOf } from './formats.js';
import type { Message } from './message.js';

/** Resolves when the receiver has accepted the message, and rejects soon after the signal aborts. */
export type Transport = (receiver: Receiver, message: Message, signal: AbortSignal) => Promise<void>;

export const networkTransport: Transport = async (receiver, message, signal) => {
  if (receiver.type === 'smtp') return (await import('./smtp.js')).sendMail(receiver, message, signal);
  const { url, body } = requestOf(message, receiver);
  const sent = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, {
    method: body ? 'POST' : 'GET',
    headers: { 'user-agent': 'skein', ...(body ? { 'content-type': 'application/json' } : {}) },
    agent: false,
    signal,
    ...(receiver.ca ? { ca: receiver.ca } : {}),
  });
  try {
    sent.on('error', () => undefined).end(body && JSON.stringify(body));
    // An answer that switches protocols closes the request without a response or an error.
    const [answer] = (await Promise.race([once(sent, 'response'), once(sent, 'close')])) as [IncomingMessage?];
    const status = answer?.statusCode ?? 0;
    if (status >= 200 && status < 300) return;
    const note = status >= 300 && status < 400 ? '; redirects are not followed' : '';
    const retryAfterMs = (Number(answer?.headers['retry-after']) || 0) * 1000;
    throw new DeliveryError(answer ? `it answered HTTP ${status}${note}` : 'it gave no HTTP answer', { retryAfterMs });
  } finally {
    sent.destroy();
  }
};
