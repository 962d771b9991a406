/** Requests from inside a pod, with the token and the CA that are mounted there. */
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Json } from '../../../framework/http.js';

export const mounted = (file: 'token' | 'ca.crt' | 'namespace'): string =>
  readFileSync(`/var/run/secrets/kubernetes.io/serviceaccount/${file}`, 'utf8');

/** A path is sent to the `kubernetes` Service, and a body makes it a POST. Rejects unless the answer is 2xx. */
export async function call(target: string, body?: unknown): Promise<Json> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  const headers = { authorization: `Bearer ${mounted('token')}`, 'content-type': 'application/json' };
  const options = { method: body === undefined ? 'GET' : 'POST', ca: mounted('ca.crt'), headers };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(new URL(target, `https://${host}:${port}`), options, resolve)
      .on('error', reject)
      .end(JSON.stringify(body));
  });
  const answer = await text(response);
  if ((response.statusCode ?? 500) >= 300) throw new Error(`${target}: ${response.statusCode} ${answer}`);
  return JSON.parse(answer);
}
