/**
 * The proxy and the trusted CAs of this machine, found as Docker and containerd find them. Node.js by itself uses
 * neither.
 */
import { readdir, readFile } from 'node:fs/promises';
import { BlockList, isIP } from 'node:net';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { RuntimeError } from '../../runtime.js';
import { isLoopback } from './endpoints.js';
import { SYSTEM_ROOTS } from '../../../../platform/host/system-roots.js';

export type Environment = Readonly<Record<string, string | undefined>>;

const PEM = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/**
 * PEM texts: the machine's CAs, and those that Node.js trusts. Read each time, so `update-ca-certificates` needs no
 * restart.
 */
export async function trustedAuthorities(environment: Environment): Promise<string[]> {
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: directories = '', NODE_EXTRA_CA_CERTS: extra } = environment;
  const read = (path: string) => readFile(path, 'latin1').catch(() => '');
  const texts: string[] = [];
  for (const path of file ? [file] : SYSTEM_ROOTS) if (!texts.some(Boolean)) texts.push(await read(path));
  for (const directory of directories.split(':').filter(Boolean)) {
    for (const name of await readdir(directory).catch(() => [])) texts.push(await read(join(directory, name)));
  }
  if (extra) texts.push(await read(extra));
  // Most are in both sets, and parsing is what costs.
  const certificates = [...texts, ...rootCertificates].flatMap((text) => text.match(PEM) ?? []);
  return [...new Map(certificates.map((pem) => [pem.replace(/\s/g, ''), pem])).values()];
}

/** The proxy for a URL by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, with Go's rules. Loopback never has one. */
export function proxyFor(url: URL, environment: Environment): URL | undefined {
  const variable = (name: string) => environment[name] || environment[name.toLowerCase()] || '';
  const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const given = variable(name);
  const exceptions = variable('NO_PROXY').toLowerCase().split(',');
  if (given === '' || isLoopback(url.hostname) || exceptions.some((entry) => matches(entry.trim(), url))) {
    return undefined;
  }
  const address = given.includes('://') ? given : `http://${given}`;
  if (/^https?:/i.test(address) && URL.canParse(address)) return new URL(address);
  // The value is omitted because it may hold a password, and this text ends up in a pod's Events.
  throw new RuntimeError('ERR_IMAGE_PULL', `the agent's ${name} is not an http:// or https:// URL`);
}

const unbracketed = (host: string): string => host.replace(/^\[|\]$/g, '');

function matches(entry: string, url: URL): boolean {
  if (entry === '' || entry === '*') return entry === '*';
  const host = unbracketed(url.hostname);
  const [network = '', bits] = entry.split('/');
  if (isIP(network) !== 0) return isInNetwork(host, network, bits);
  const port = /:(\d+)$/.exec(entry)?.[1];
  if (port !== undefined && port !== (url.port || (url.protocol === 'https:' ? '443' : '80'))) return false;
  const name = unbracketed(port === undefined ? entry : entry.slice(0, -port.length - 1)).replace(/^\*\./, '.');
  return name.startsWith('.') ? host.endsWith(name) : host === name || host.endsWith(`.${name}`);
}

function isInNetwork(host: string, network: string, bits: string | undefined): boolean {
  const [family, width] = isIP(network) === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const);
  const prefix = Number(bits ?? width);
  if (isIP(host) !== isIP(network) || !Number.isInteger(prefix) || prefix < 0 || prefix > width) return false;
  const list = new BlockList();
  list.addSubnet(network, prefix, family);
  return list.check(host, family);
}
