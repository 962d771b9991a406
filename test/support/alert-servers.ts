/** Receivers of alerts on loopback, for tests. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

/** Alertmanager's JSON, as far as tests read it. */
export interface Notification {
  readonly status: string;
  readonly alerts: readonly {
    readonly status: string;
    readonly labels: Readonly<Record<string, string>>;
    readonly annotations: Readonly<Record<string, string>>;
  }[];
}

export interface Received {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

type Answer = (response: ServerResponse, request: Received) => unknown;

export type WebhookServer = Awaited<ReturnType<typeof webhookServer>>;

/** Records every request, and answers 200 unless `answer` does something else. */
export async function webhookServer(answer: Answer = (response) => response.end(), address = '127.0.0.1') {
  const requests: Received[] = [];
  const server = createServer((request, response) => {
    const { method = '', url: path = '', headers } = request;
    text(request).then(
      (body) => {
        const received = { method, path, headers, body };
        requests.push(received);
        answer(response, received);
      },
      () => response.destroy(),
    );
  });
  await once(server.listen(0, address), 'listening');
  return {
    url: `http://${address}:${(server.address() as AddressInfo).port}`,
    requests,
    notifications: (path: string) =>
      requests.filter((one) => one.path === path).map(({ body }) => JSON.parse(body) as Notification),
    async close(): Promise<void> {
      server.closeAllConnections();
      await once(server.close(), 'close');
    },
  };
}

/** Returns lines such as `firing NodeDown a`, in alphabetical order. */
export const summaryOf = ({ alerts }: Notification): string[] =>
  alerts.map(({ status, labels }) => `${status} ${labels['alertname']} ${labels['name'] ?? ''}`.trim()).toSorted();
