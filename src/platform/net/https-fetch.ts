/**
 * `fetch` over HTTPS for small documents from servers that are not trusted. It has a deadline and a size limit, and
 * follows no redirect.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import type { Clock } from '../../base/clock.js';
import { trusting } from '../../base/ca-bundle.js';

export interface FetchInit {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: URLSearchParams | string | undefined;
}

export type HttpsFetch = (url: string, init?: FetchInit) => Promise<Response>;

export interface HttpsFetchOptions {
  /** PEM, in place of the authorities that Node.js trusts. */
  readonly ca: string | undefined;
  readonly timeoutMs: number;
  readonly maxBytes: number;
}

export class FetchError extends Error {
  readonly code = 'ERR_FETCH';
}

/** The function rejects with a {@link FetchError}. */
export function httpsFetch(clock: Clock, { ca, timeoutMs, maxBytes }: HttpsFetchOptions): HttpsFetch {
  return async (url, { method = 'GET', headers = {}, body } = {}) => {
    // Its certificate parser would slow down the start of every command.
    const { BundleAgent } = await import('./bundle-agent.js');
    const deadline = new AbortController();
    const cancel = clock.timer(timeoutMs, () => deadline.abort());
    try {
      const agent = new BundleAgent(clock, trusting(ca));
      const sent = request(url, { method, headers, agent, signal: deadline.signal });
      // An error after the headers also ends the body, and is reported from there.
      sent.on('error', () => undefined).end(body?.toString());
      const [answer] = (await once(sent, 'response')) as [IncomingMessage];
      const bytes = await readAtMost(answer, maxBytes);
      return new Response(bytes.length === 0 ? null : bytes, {
        status: answer.statusCode ?? 502,
        headers: {
          'content-type': answer.headers['content-type'] ?? '',
          'retry-after': answer.headers['retry-after'] ?? '',
        },
      });
    } catch (cause) {
      const why = deadline.signal.aborted ? `no answer in ${timeoutMs / 1000} s` : (cause as Error).message;
      throw new FetchError(`${method} ${url}: ${why}`, { cause });
    } finally {
      cancel();
    }
  };
}

async function readAtMost(answer: IncomingMessage, maxBytes: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of answer as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > maxBytes) throw new FetchError(`the answer is larger than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

export const isHttpsUrl = (text: unknown): text is string =>
  typeof text === 'string' && URL.canParse(text) && new URL(text).protocol === 'https:';
