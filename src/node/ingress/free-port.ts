import { existsSync } from 'node:fs';
import { createServer } from 'node:net';

/** Whether this machine's kernel has IPv6. */
export const hasIpv6 = (): boolean => existsSync('/proc/net/if_inet6');

/** Whether a TCP port of this machine is free on all addresses. */
export async function isFreePort(port: number): Promise<boolean> {
  const hosts = hasIpv6() ? ['0.0.0.0', '::'] : ['0.0.0.0'];
  for (const host of hosts) if (!(await isFreeAt(host, port))) return false;
  return true;
}

const isFreeAt = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen({ port, host, exclusive: true, ipv6Only: true }, () => server.close(() => resolve(true)));
  });
