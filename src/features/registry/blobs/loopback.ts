/**
 * The registry as this node's container runtime sees it: read-only, on loopback, without TLS. Runtimes fetch only the
 * layers they lack, and need no configuration for it. Pods on the host's network reach the port too, so it requires a
 * password that only the runtime is given.
 */
import { timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { RegistryError } from '../../../api/registry/errors.js';
import { parseRegistryPath, REGISTRY_ROOT } from '../../../api/registry/paths.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { Credentials } from '../../../node/images/pull-records.js';
import { httpListener } from '../../../platform/net/listeners.js';
import { headersOf, type RegistryReader } from './reader.js';

export class LoopbackRegistry {
  readonly credentials: Credentials;
  private readonly server: Server;
  private listening: Promise<string> | undefined;

  constructor(
    private readonly deps: {
      readonly clock: Clock;
      readonly random: Random;
      readonly log: Logger;
      readonly reader: RegistryReader;
    },
    private readonly port: number,
  ) {
    this.credentials = { username: 'skein', password: Buffer.from(deps.random.bytes(24)).toString('hex') };
    this.server = httpListener({ name: 'registry-loopback', clock: deps.clock }, (request, response) => {
      this.answer(request, response).catch((error: unknown) => this.fail(response, error));
    });
    this.server.on('error', (error) => deps.log.warn("the registry's loopback port failed", { error: error.message }));
  }

  /**
   * Returns `host:port`, and starts listening on the first call. If another process holds the usual port, it must not
   * be sent the password, so another port is used.
   */
  address(): Promise<string> {
    return (this.listening ??= this.listen(this.port).catch(() => this.listen(0)));
  }

  async stop(): Promise<void> {
    await this.listening?.catch(() => undefined);
    this.server.close();
    this.server.closeAllConnections();
  }

  private async listen(port: number): Promise<string> {
    await once(this.server.listen(port, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  private isRuntime({ headers }: IncomingMessage): boolean {
    const { username, password } = this.credentials;
    const wanted = Buffer.from(`Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`);
    const given = Buffer.from(headers.authorization ?? '');
    return given.length === wanted.length && timingSafeEqual(given, wanted);
  }

  private async answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.setHeader('Docker-Distribution-Api-Version', 'registry/2.0');
    if (!this.isRuntime(request)) {
      response.setHeader('WWW-Authenticate', 'Basic realm="skein"');
      throw new RegistryError('UNAUTHORIZED', "this endpoint is for the node's container runtime");
    }
    const [pathname = ''] = (request.url ?? '').split('?');
    if (pathname === REGISTRY_ROOT) return void response.end('{}');
    const path = parseRegistryPath(pathname);
    const read = path?.endpoint === 'manifests' ? 'manifest' : path?.endpoint === 'blobs' ? 'blob' : undefined;
    if (!path || !read) throw new RegistryError('NAME_UNKNOWN', 'only manifests and blobs are served here');
    const content = await this.deps.reader[read](path.repository, path.reference);
    if (request.method === 'HEAD') return void response.writeHead(200, headersOf(content)).end();
    const body = await content.open();
    await pipeline(body, response.writeHead(200, headersOf(content)));
  }

  private fail(response: ServerResponse, cause: unknown): void {
    const error = cause instanceof RegistryError ? cause : new RegistryError('UNAVAILABLE', errorText(cause));
    if (error.code === 'UNAVAILABLE')
      this.deps.log.warn('could not serve an image to the runtime', { error: error.message });
    if (response.headersSent) response.destroy();
    else response.writeHead(error.status, { 'Content-Type': 'application/json' }).end(error.body);
  }
}
