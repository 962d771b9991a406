/**
 * Fetches a node's response to an HTTP-01 challenge, to see that it is ready before the ACME server is asked to
 * validate.
 */
import { get } from 'node:http';

const TIMEOUT_MS = 2_000;
const MAX_BYTES = 1_024;

export const challengeProbe =
  (port: number) =>
  (address: string, token: string): Promise<string | undefined> =>
    new Promise((resolve) => {
      const path = `/.well-known/acme-challenge/${encodeURIComponent(token)}`;
      const request = get({ host: address, port, path, agent: false, timeout: TIMEOUT_MS }, (response) => {
        let text = '';
        response.setEncoding('utf8');
        response.on('data', (part: string) => {
          text += part;
          if (text.length > MAX_BYTES) request.destroy();
        });
        response.on('end', () => resolve(response.statusCode === 200 ? text : undefined));
        response.on('close', () => resolve(undefined));
      });
      request.on('timeout', () => request.destroy());
      request.on('error', () => resolve(undefined));
    });
