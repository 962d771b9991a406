/** Where the browser returns to with its authorization code (RFC 8252, section 7.3). */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { CliError, systemText } from '../failure.js';

const WAIT_MS = 10 * 60_000;
const PATH = '/callback';

export interface Loopback {
  readonly redirectUri: string;
  /** The query of the provider's redirect. */
  answer(): Promise<URLSearchParams>;
  close(): void;
}

/** Requests without the state come from another sender, and do not end the wait. */
export async function listenOnLoopback(clock: Clock, port: number, state: string): Promise<Loopback> {
  const came = Promise.withResolvers<URLSearchParams | undefined>();
  const server = createServer(({ url = '' }, response) => {
    const query = new URLSearchParams(url.startsWith(`${PATH}?`) ? url.slice(PATH.length) : '');
    const isOurs = query.get('state') === state;
    response.writeHead(isOurs ? 200 : 404, {
      'Content-Type': 'text/plain',
      'Cache-Control': 'no-store',
      Connection: 'close',
    });
    if (isOurs) response.end('You can close this page and return to the terminal.\n', () => came.resolve(query));
    else response.end();
  });
  await once(server.listen(port, '127.0.0.1'), 'listening').catch((cause: unknown) => {
    throw new CliError(`cannot listen for the browser: ${systemText(cause)}`, 1, { cause });
  });
  const cancel = clock.timer(WAIT_MS, () => came.resolve(undefined));
  return {
    redirectUri: `http://127.0.0.1:${(server.address() as AddressInfo).port}${PATH}`,
    async answer() {
      const query = await came.promise;
      if (query === undefined) throw new CliError(`nobody signed in within ${WAIT_MS / 60_000} minutes`);
      return query;
    },
    close() {
      cancel();
      server.close();
      server.closeAllConnections();
    },
  };
}
