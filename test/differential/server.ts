/** An API server as the cases see it, be it kube-apiserver or skein's. */
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { json, listAt, textAt, valueAt, type Doc } from './documents.js';

export interface Answer {
  /** 0 if the connection failed. */
  readonly code: number;
  readonly body: unknown;
  readonly warnings: readonly string[];
}

export type Headers = Readonly<Record<string, string>>;
export type Send = (method: string, url: string, body?: unknown, headers?: Headers) => Promise<Answer>;

export interface Server {
  readonly send: Send;
  /** The time on the server's clock. */
  nowMs(): number;
  /** Resolves when the server's admission plugins and built-in controllers have seen the last write. */
  settle(): Promise<void>;
  stop(): Promise<void>;
}

/** Where the seeds live. */
export const NAMESPACE = 'diff';

const TIMEOUT_MS = 40_000;

function parsed(text: string): unknown {
  for (const parse of [JSON.parse, (lines: string) => lines.trim().split('\n').map(parseLine)]) {
    try {
      return parse(text);
    } catch {
      continue;
    }
  }
  return text;
}

const parseLine = (line: string): unknown => JSON.parse(line);

function answerOf(response: IncomingMessage): Promise<Answer> {
  const chunks: Buffer[] = [];
  return new Promise((resolve) => {
    response.on('data', (chunk: Buffer) => chunks.push(chunk));
    response.on('error', () => undefined);
    response.on('close', () =>
      resolve({
        code: response.statusCode ?? 0,
        body: parsed(Buffer.concat(chunks).toString()),
        warnings: (response.headersDistinct['warning'] ?? []).flatMap((line) => line.split(/, (?=299 )/)).sort(),
      }),
    );
  });
}

/** One connection to a port of this machine. */
export function connect(port: number, tls?: { readonly ca: Buffer; readonly token: string }): Send {
  const options = { keepAlive: true, maxSockets: 1 };
  const agent = tls ? new HttpsAgent({ ...options, ca: tls.ca }) : new HttpAgent(options);
  const once: Send = (method, path, body, given) =>
    new Promise((resolve) => {
      const data = body === undefined || typeof body === 'string' ? body : json(body);
      const headers = {
        'user-agent': 'differential',
        accept: 'application/json',
        ...(data === undefined
          ? {}
          : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(data) }),
        ...(tls ? { authorization: `Bearer ${tls.token}` } : {}),
        ...given,
      };
      const target = { host: '127.0.0.1', port, method, path, agent, headers, timeout: TIMEOUT_MS };
      const request = (tls ? httpsRequest : httpRequest)(target, (response) => resolve(answerOf(response)));
      request.on('timeout', () => request.destroy(new Error('timeout')));
      request.on('error', (error) => resolve({ code: 0, body: error.message, warnings: [] }));
      request.end(data);
    });
  return async (...request) => {
    const answer = await once(...request);
    // The server may have closed an idle connection.
    return answer.code === 0 && answer.body !== 'timeout' ? once(...request) : answer;
  };
}

export async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (let tries = 0; tries < 2400; tries++) {
    if (await isSo()) return;
    await sleep(50);
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Neither server runs the controller that makes the default service account. */
export async function createNamespace(server: Server, name: string, labels?: Doc): Promise<void> {
  await server.send('POST', '/api/v1/namespaces', { metadata: { name, labels } });
  await server.send('POST', `/api/v1/namespaces/${name}/serviceaccounts`, { metadata: { name: 'default' } });
  await server.settle();
}

/** Also does the work of the controllers that would remove the object's finalizers. */
export async function remove(server: Server, url: string): Promise<void> {
  const { body } = await server.send('DELETE', url, { gracePeriodSeconds: 0, propagationPolicy: 'Background' });
  if (listAt(body, 'metadata', 'finalizers').length > 0) {
    const type = { 'content-type': 'application/merge-patch+json' };
    await server.send('PATCH', url, { metadata: { finalizers: null } }, type);
  }
  await server.settle();
}

export const rootOf = (apiVersion: string): string => (apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`);

export interface Collection {
  readonly url: string;
  /** False for reviews. */
  readonly isStored: boolean;
}

/** Undefined if the server does not serve the kind. */
export async function collectionOf(server: Server, object: Doc, namespace: string): Promise<Collection | undefined> {
  const root = rootOf(textAt(object, 'apiVersion'));
  const resource = listAt((await server.send('GET', root)).body, 'resources').find(
    (one) => textAt(one, 'kind') === object['kind'] && !textAt(one, 'name').includes('/'),
  );
  if (!resource) return undefined;
  const scope = valueAt(resource, 'namespaced') === true ? `/namespaces/${namespace}` : '';
  return { url: `${root}${scope}/${textAt(resource, 'name')}`, isStored: listAt(resource, 'verbs').includes('update') };
}
