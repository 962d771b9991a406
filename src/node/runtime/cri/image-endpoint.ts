/**
 * A read-only registry on loopback, from which the runtime pulls imported images and skein's sandbox image. Pods on the
 * host's network reach the port too, so imported images need a password that only the runtime is given. The runtime
 * pulls its sandbox image without one.
 */
import { randomUUID, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { nativeProgram } from '../../../platform/host/native.js';
import { httpListener } from '../../../platform/net/listeners.js';
import { digestOf } from '../containerd/content.js';
import { isDigest, MEDIA, ownPlatform } from '../containerd/manifests.js';
import { pauseArchive } from '../docker/pause-image.js';
import { RuntimeError } from '../runtime.js';
import { manifestText, type ImageStore } from './image-store.js';

export const IMPORTED_REPOSITORY = 'skein-imported';
export const PAUSE_REPOSITORY = 'skein-pause';
const PAUSE_TAG = '1';

export class ImageEndpoint {
  readonly credentials = { username: 'skein', password: randomUUID() };
  private server: Server | undefined;
  private pause: Promise<ReadonlyMap<string, Buffer>> | undefined;

  constructor(private readonly store: Pick<ImageStore, 'sizeOf' | 'read'>) {}

  /** `host:port`; undefined unless it listens. */
  get address(): string | undefined {
    return this.server && `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /**
   * No other port is tried: the runtime's configuration names this one, and any process that holds it could supply the
   * sandbox image.
   */
  async listen(port: number, clock: Clock): Promise<void> {
    if (this.server) return;
    const server = httpListener({ name: 'runtime-images', clock }, (request, response) => {
      this.answer(request, response).catch(() => response.destroy());
    });
    await once(server.listen(port, '127.0.0.1'), 'listening').catch((cause: unknown) => {
      const text = `cannot serve images to the runtime (${errorText(cause)}): give another port with --cri-image-port`;
      throw new RuntimeError('ERR_RUNTIME', text, { cause });
    });
    this.server = server;
  }

  close(): void {
    this.server?.close();
    this.server?.closeAllConnections();
    this.server = undefined;
  }

  private isRuntime({ headers }: IncomingMessage): boolean {
    const { username, password } = this.credentials;
    const wanted = Buffer.from(`Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`);
    const given = Buffer.from(headers.authorization ?? '');
    return given.length === wanted.length && timingSafeEqual(given, wanted);
  }

  private async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [, , repository, kind, reference = ''] = (request.url ?? '').split('?', 1).join().split('/');
    const found = (digest: string, size: number) =>
      response.writeHead(200, {
        'Content-Type': kind === 'manifests' ? MEDIA.dockerManifest : 'application/octet-stream',
        'Content-Length': size,
        'Docker-Content-Digest': digest,
      });
    response.setHeader('Docker-Distribution-Api-Version', 'registry/2.0');
    if (repository === PAUSE_REPOSITORY) {
      const content = (await (this.pause ??= pauseImage())).get(reference);
      return void (content ? found(digestOf(content), content.length) : response.writeHead(404)).end(content);
    }
    if (!this.isRuntime(request))
      return void response.writeHead(401, { 'WWW-Authenticate': 'Basic realm="skein"' }).end();
    if (!repository) return void response.end('{}');
    const size = repository === IMPORTED_REPOSITORY && isDigest(reference) && (await this.store.sizeOf(reference));
    if (typeof size !== 'number') return void response.writeHead(404).end();
    if (request.method === 'HEAD') return void found(reference, size).end();
    await pipeline(this.store.read(reference), found(reference, size));
  }
}

/** Returns the image's manifest, configuration and layer by digest, and the manifest by tag too. */
async function pauseImage(): Promise<ReadonlyMap<string, Buffer>> {
  const layer = await buffer(pauseArchive(nativeProgram('pause', process.arch) ?? Buffer.of()));
  const rootfs = { type: 'layers', diff_ids: [digestOf(layer)] };
  const config = Buffer.from(
    JSON.stringify({ ...ownPlatform(), config: { Entrypoint: ['/pause'], User: '65535:65535' }, rootfs }),
  );
  const describe = (content: Buffer, mediaType: string) => ({
    mediaType,
    digest: digestOf(content),
    size: content.length,
  });
  const manifest = manifestText({
    config: describe(config, MEDIA.dockerConfig),
    layers: [describe(layer, MEDIA.dockerLayer)],
  });
  return new Map([[PAUSE_TAG, manifest], ...[manifest, config, layer].map((one) => [digestOf(one), one] as const)]);
}
