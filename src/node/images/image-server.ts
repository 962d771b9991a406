/**
 * Gives this node's images to its peers: two read-only request handlers for the node's HTTPS server, which has
 * authenticated the caller as a node of the cluster before it calls here.
 *
 *   GET /skein/images?ref=R       200 {"id","sizeBytes","allowed"} or 404, also when it is not for `&platform=`
 *   GET /skein/images/blob?ref=R  200 and a `docker save` archive, 404, or 503 while too many are being sent
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import { errorText, type Logger } from '../../base/log.js';
import { BLOB_PATH, STATUS_PATH, type ImageStatus } from './peer-images.js';
import type { Allowed } from './pull-records.js';
import { parseReference } from './reference.js';
import type { Image, Runtime } from '../runtime/runtime.js';

export interface ImageServerOptions {
  /** Archives sent at the same time; 4 unless told. Each costs the engine a process worth of compression and disk. */
  readonly maxStreams?: number;
  /** Whose credentials let a pod use an image; the peer goes by the same. Everyone unless told. */
  readonly allowed?: (id: string, reference: string) => Promise<Allowed>;
  /**
   * Whether the caller can be relied on to apply `allowed`. Other callers get neither a private image nor the fingerprints of its
   * credentials, and pull it from its registry. By default every caller is.
   */
  readonly isTrusted?: (request: IncomingMessage) => boolean;
}

type ImageSource = Pick<Runtime, 'imageStatus' | 'saveImage'>;
type Offered = Image & { readonly allowed: Allowed };

export class ImageServer {
  private streams = 0;
  private readonly maxStreams: number;

  constructor(
    private readonly runtime: ImageSource,
    private readonly log: Logger,
    private readonly options: ImageServerOptions = {},
  ) {
    this.maxStreams = options.maxStreams ?? 4;
  }

  /** Answers the request if it is one of ours; false when it is not. */
  handle(request: IncomingMessage, response: ServerResponse): boolean {
    const url = new URL(request.url ?? '/', 'https://node');
    if (url.pathname !== STATUS_PATH && url.pathname !== BLOB_PATH) return false;
    void this.answer(url, request, response);
    return true;
  }

  /** Never rejects. */
  private async answer(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const reference = url.searchParams.get('ref') ?? '';
    try {
      if (request.method !== 'GET') refuse(response, 405, 'only GET');
      else if (!parseReference(reference).ok) refuse(response, 400, 'ref is not an image reference');
      else if (url.pathname === STATUS_PATH) {
        this.sendStatus(await this.find(reference, request), url.searchParams.get('platform') ?? undefined, response);
      } else await this.sendArchive(reference, request, response);
    } catch (error) {
      this.log.warn('failed to send an image to a peer', { reference, error: errorText(error) });
      if (response.headersSent) response.destroy();
      else refuse(response, 500, errorText(error));
    }
  }

  /** Undefined if the image is not here, or if this caller may not have it. */
  private async find(reference: string, request: IncomingMessage): Promise<Offered | undefined> {
    const image = await this.runtime.imageStatus(reference);
    if (!image) return undefined;
    const allowed = await this.options.allowed?.(image.id, reference);
    return allowed !== undefined && this.options.isTrusted?.(request) === false ? undefined : { ...image, allowed };
  }

  private sendStatus(found: Offered | undefined, platform: string | undefined, response: ServerResponse): void {
    const image = found?.cannotBeSaved ? undefined : found;
    const fits = !platform || !image?.platform || image.platform === platform;
    if (!image || !fits) {
      refuse(response, 404, image ? `the image is for ${image.platform}` : 'no such image');
      return;
    }
    const status: ImageStatus = { id: image.id, sizeBytes: image.sizeBytes, allowed: image.allowed };
    response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(status));
  }

  private async sendArchive(reference: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (this.streams >= this.maxStreams) {
      response.setHeader('retry-after', '1');
      refuse(response, 503, 'too many images are being sent');
      return;
    }
    this.streams++;
    try {
      if (!(await this.find(reference, request))) {
        refuse(response, 404, 'no such image');
        return;
      }
      // The engine may take minutes for the first byte; the peer is to know that it is worth waiting.
      response.writeHead(200, { 'content-type': 'application/x-tar' }).flushHeaders();
      const archive = await this.runtime.saveImage(reference);
      await pipeline(archive, response);
    } finally {
      this.streams--;
    }
  }
}

function refuse(response: ServerResponse, status: number, message: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(`${message}\n`);
}
