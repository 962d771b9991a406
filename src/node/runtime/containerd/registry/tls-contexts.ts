/**
 * TLS settings for registries. The files are read for every pull, but parsed only when they changed: that blocks for a
 * fifth of a second.
 */
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createSecureContext, type SecureContext } from 'node:tls';
import type { TlsFiles } from './endpoints.js';
import { trustedAuthorities, type Environment } from './environment.js';
import { trusting } from '../../../../base/ca-bundle.js';

const MAX_CONTEXTS = 4;

export class TlsContexts {
  private readonly parsed = new Map<string, SecureContext>();

  constructor(private readonly environment: Environment) {}

  async load({ authorities, client }: TlsFiles): Promise<SecureContext> {
    const read = (path: string) => readFile(path, 'latin1');
    const ca = [...(await Promise.all(authorities.map(read))), ...(await trustedAuthorities(this.environment))];
    const options = {
      ca,
      ...trusting(...ca),
      ...(client && { cert: await read(client.cert), key: await read(client.key) }),
    };
    const key = createHash('sha256').update(JSON.stringify(options)).digest('hex');
    const context = this.parsed.get(key) ?? createSecureContext(options);
    if (!this.parsed.has(key) && this.parsed.size >= MAX_CONTEXTS) this.parsed.clear();
    this.parsed.set(key, context);
    return context;
  }
}
