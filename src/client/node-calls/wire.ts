/** The parts of the wire format that the client and the server of node methods share. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import type { Values } from '../../api/node-calls/routes.js';

/** The length of the JSON at the beginning of a `framed` body. */
export const PARAMETERS_LENGTH = 'skein-parameters-length';
export const ERROR_CODE = 'skein-error-code';

type HeaderNames = Readonly<Record<string, string>> | undefined;

export const toHeaders = (names: HeaderNames, values: Values): Record<string, string> =>
  Object.fromEntries(
    Object.entries(names ?? {}).flatMap(([key, header]) =>
      values[key] === undefined ? [] : [[header, String(values[key] as string | number)]],
    ),
  );

export const fromHeaders = (names: HeaderNames, headers: IncomingHttpHeaders): Values =>
  Object.fromEntries(Object.entries(names ?? {}).map(([key, header]) => [key, headers[header]]));

/** Reads until the stream ends or at least `bytes` have come, and leaves the stream open. */
export async function readUpTo(stream: Readable, bytes: number, hasHeartbeats = false): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    if (hasHeartbeats && length === 0 && chunk.every((byte) => byte === 0x0a)) continue;
    chunks.push(chunk);
    if ((length += chunk.length) >= bytes) break;
  }
  return Buffer.concat(chunks);
}
