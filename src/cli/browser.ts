/**
 * Opens an address that carries a secret in the user's browser. What programs are started with can be seen by everybody
 * on the machine, so the browser is given the address of a redirection that works once.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { CliContext } from './context.js';

/** How long a browser may take to start. */
const START_MS = 20_000;

/** False when there is no browser here, or none came. */
export async function openInBrowser(address: string, { env, clock }: CliContext): Promise<boolean> {
  const hasScreen = process.platform === 'darwin' || Boolean(env['DISPLAY'] || env['WAYLAND_DISPLAY']);
  // Browsers refuse to run as root.
  if (!hasScreen || process.getuid?.() === 0) return false;
  const path = `/${randomBytes(16).toString('hex')}`;
  const came = Promise.withResolvers<boolean>();
  const server = createServer((request, response) => {
    if (request.url !== path) {
      response.writeHead(404).end();
      return;
    }
    response.writeHead(302, { Location: address, 'Cache-Control': 'no-store', Connection: 'close' }).end();
    came.resolve(true);
  });
  server.listen(0, '127.0.0.1', () => {
    const { port } = server.address() as AddressInfo;
    const program = process.platform === 'darwin' ? 'open' : 'xdg-open';
    const child = spawn(program, [`http://127.0.0.1:${port}${path}`], { stdio: 'ignore', detached: true });
    child.on('error', () => came.resolve(false));
    child.unref();
  });
  const cancel = clock.timer(START_MS, () => came.resolve(false));
  try {
    return await came.promise;
  } finally {
    cancel();
    server.close();
  }
}
