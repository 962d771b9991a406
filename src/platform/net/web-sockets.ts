/** The WebSocket library, loaded when the first WebSocket is opened; most agents never open one. */
import { createRequire } from 'node:module';
import type * as Ws from 'ws';

export const webSockets = (): typeof Ws => createRequire(import.meta.url)('ws') as typeof Ws;

/**
 * Answers pings for a server created with `autoPong: false`. The library would queue a pong for every ping of a client
 * that reads nothing. Here one pong is in flight at a time, and only the last ping that arrives meanwhile is answered
 * (RFC 6455, 5.5.3).
 */
export function answerPings(client: Ws.WebSocket): void {
  let sending = false;
  let unanswered: Buffer | undefined;
  const answer = () => {
    const data = unanswered;
    unanswered = undefined;
    sending = data !== undefined && client.readyState === client.OPEN;
    if (sending) client.pong(data, false, answer);
  };
  client.on('ping', (data) => {
    unanswered = data;
    if (!sending) answer();
  });
}
