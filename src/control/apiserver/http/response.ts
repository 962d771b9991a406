/** Writing answers. */
import { promisify } from 'node:util';
import { constants, gzip } from 'node:zlib';
import { stringifyJson } from '../../../base/json.js';
import { ApiError, internalError, PageNotFound } from '../../../api/errors.js';
import { FORMATS, type Format } from '../reads/formats.js';
import { isGone, sendWhole } from './exchange.js';
import { observerOf } from './exchange-observer.js';
import { plainFormat } from './negotiation.js';
import type { ApiRequest, ApiResponse } from './messages.js';

const compress = promisify(gzip);

/** Upstream compresses answers from this size on. */
export const GZIP_FROM_BYTES = 128 * 1024;

export const acceptsGzip = ({ headers }: ApiRequest): boolean =>
  /\bgzip\b/.test(String(headers['accept-encoding'] ?? ''));

/** `Warning` header values (RFC 7234): code 299, no agent, quoted text. */
export function warningHeader(text: string): string {
  const clean = text.replace(/\p{Cc}/gu, ' ').replace(/["\\]/g, '\\$&');
  return `299 - "${Buffer.from(clean, 'utf8').toString('latin1')}"`;
}

/** Upstream's limits, in characters: past the first, each warning is cut to the second and the rest is dropped. */
const MAX_WARNINGS_LENGTH = 4096;
const TRUNCATED_WARNING_LENGTH = 256;

/** The `Warning` headers of one response. Clients refuse responses whose headers are too large. */
export function warningHeaders(warnings: readonly string[]): string[] {
  const total = warnings.reduce((sum, { length }) => sum + length, 0);
  if (total <= MAX_WARNINGS_LENGTH) return warnings.filter((text) => text !== '').map(warningHeader);
  const headers: string[] = [];
  let written = 0;
  for (const text of warnings) {
    if (written >= MAX_WARNINGS_LENGTH) break;
    const short = text.slice(0, TRUNCATED_WARNING_LENGTH);
    written += short.length;
    if (short !== '') headers.push(warningHeader(short));
  }
  return headers;
}

export interface SendOptions {
  readonly contentType?: string;
  readonly warnings?: readonly string[];
  readonly headers?: Readonly<Record<string, string>>;
}

/** Returns the headers that describe the body of every response. */
export function answerHeaders({ contentType = 'application/json', headers, warnings = [] }: SendOptions) {
  const all: Record<string, string | number | string[]> = {
    'Content-Type': contentType,
    'Cache-Control': 'no-cache, private',
    ...headers,
  };
  if (warnings.length > 0) all['Warning'] = warningHeaders(warnings);
  return all;
}

export async function sendBytes(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  bytes: Buffer,
  options: SendOptions = {},
): Promise<void> {
  if (response.headersSent || isGone(response)) return;
  observerOf(request)?.answer?.(code, bytes, options.contentType ?? 'application/json');
  const headers = answerHeaders(options);
  let body = bytes;
  if (bytes.length >= GZIP_FROM_BYTES && acceptsGzip(request)) {
    body = await compress(bytes, { level: constants.Z_BEST_SPEED });
    headers['Content-Encoding'] = 'gzip';
    headers['Vary'] = 'Accept-Encoding';
    if (response.headersSent || isGone(response)) return;
  }
  headers['Content-Length'] = body.length;
  if (request.method === 'HEAD') {
    response.writeHead(code, headers);
    response.end();
  } else sendWhole(response, code, headers, body);
}

export function sendJson(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  value: unknown,
  options: SendOptions = {},
): Promise<void> {
  return sendBytes(request, response, code, Buffer.from(stringifyJson(value)), options);
}

/** An object with its `apiVersion` and `kind` in the format that has been agreed upon. */
export function sendObject(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  object: object,
  format: Format,
  options: SendOptions = {},
): Promise<void> {
  const { contentType, object: encode } = FORMATS[format];
  return sendBytes(request, response, code, encode(object), { contentType, ...options });
}

/** A failure in the format that the client accepts, without regard to how it wanted an object to be shown. */
export function sendStatus(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  status: object,
  options: SendOptions = {},
): Promise<void> {
  return sendObject(request, response, code, status, plainFormat(request.headers.accept), options);
}

export function sendText(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  text: string,
  contentType = 'text/plain; charset=utf-8',
): Promise<void> {
  return sendBytes(request, response, code, Buffer.from(text), {
    contentType,
    headers: { 'X-Content-Type-Options': 'nosniff' },
  });
}

/** Any failure as the `Status` that a Kubernetes server sends; a path where nothing is, as text. */
export function sendError(
  request: ApiRequest,
  response: ApiResponse,
  error: unknown,
  warnings: readonly string[] = [],
): Promise<void> {
  if (error instanceof PageNotFound) return sendText(request, response, error.code, `${error.message}\n`);
  const failure = error instanceof ApiError ? error : internalError(error);
  const retry = failure.details?.retryAfterSeconds ?? (failure.code === 503 || failure.code === 429 ? 1 : undefined);
  return sendStatus(request, response, failure.code, failure.toStatus(), {
    warnings,
    ...(retry === undefined ? {} : { headers: { 'Retry-After': String(retry) } }),
  });
}
