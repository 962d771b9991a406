/**
 * Where a registry's images are fetched from: its mirrors, then the registry itself. Reads containerd's
 * `certs.d/HOST/hosts.toml`, or certificates in Docker's layout (`*.crt`, `*.cert` with `*.key`). The files are read
 * for every pull.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { parse } from 'smol-toml';
import * as z from 'zod';
import { errorText } from '../../../../base/log.js';
import { RuntimeError } from '../../runtime.js';

export const CERTS_DIRECTORIES = ['/etc/containerd/certs.d', '/etc/docker/certs.d'];

export interface TlsFiles {
  /** Trusted in addition to the machine's CAs. */
  readonly authorities: readonly string[];
  readonly client: { readonly cert: string; readonly key: string } | undefined;
  readonly skipVerify: boolean;
}

export interface Endpoint {
  /** Up to the repository's name, without a trailing slash: `https://registry.example/v2`. */
  readonly base: string;
  /** Requests to a mirror name the registry that the image is from. */
  readonly isMirror: boolean;
  /** `resolve`: trusted to resolve a tag to a digest. `pull`: serves content by digest. */
  readonly capabilities: readonly string[];
  readonly tls: TlsFiles;
  readonly headers: Readonly<Record<string, string | string[]>>;
  /** A guess that the registry speaks TLS: if it answers, it is the only endpoint; if not, it is dropped. */
  readonly isGuess?: boolean;
}

const DOCKER_HUB = 'registry-1.docker.io';
const ALL = ['pull', 'resolve'];
const SYSTEM_TLS: TlsFiles = { authorities: [], client: undefined, skipVerify: false };

const paths = z.union([z.string(), z.array(z.string())]);
const hostSchema = z.object({
  capabilities: z.array(z.string().toLowerCase()).optional(),
  ca: paths.optional(),
  client: z.union([z.string(), z.array(paths)]).optional(),
  skip_verify: z.boolean().optional(),
  override_path: z.boolean().optional(),
  header: z.record(z.string(), paths).optional(),
});
const fileSchema = hostSchema.extend({
  server: z.string().optional(),
  host: z.record(z.string(), hostSchema).optional(),
});

export const isLoopback = (hostname: string): boolean => /^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(hostname);

/**
 * `registry` is a valid `HOST[:PORT]`. Of `directories`, the first that has a folder for it counts; `_default` only if
 * none has.
 */
export async function endpointsOf(registry: string, directories: readonly string[]): Promise<Endpoint[]> {
  const host = registry === 'docker.io' ? DOCKER_HUB : registry;
  const own = { base: `https://${host}/v2`, isMirror: false, capabilities: ALL, tls: SYSTEM_TLS, headers: {} };
  const isLocal = isLoopback(new URL(own.base).hostname);
  const names = [registry.replace(/:(\d+)$/, '_$1_'), registry];
  const folders = [
    ...directories.flatMap((directory) => names.map((name) => join(directory, name))),
    ...(isLocal ? [] : directories.map((directory) => join(directory, '_default'))),
  ];
  for (const folder of folders) {
    const files = await readdir(folder).catch(() => undefined);
    if (files?.includes('hosts.toml')) return readHostsFile(folder, host);
    if (files) return [{ ...own, tls: dockerLayout(folder, files) }];
  }
  if (!isLocal) return [own];
  // As with Docker, a registry on this machine may use any certificate, or none.
  return [
    { ...own, tls: { ...SYSTEM_TLS, skipVerify: true }, isGuess: true },
    { ...own, base: `http://${host}/v2` },
  ];
}

function dockerLayout(folder: string, files: readonly string[]): TlsFiles {
  const ending = (suffix: string) => files.filter((name) => name.endsWith(suffix)).map((name) => join(folder, name));
  const [cert] = ending('.cert');
  const client = cert === undefined ? undefined : { cert, key: cert.replace(/\.cert$/, '.key') };
  return { authorities: ending('.crt'), client, skipVerify: false };
}

async function readHostsFile(folder: string, host: string): Promise<Endpoint[]> {
  const path = join(folder, 'hosts.toml');
  try {
    const file = fileSchema.parse(parse(await readFile(path, 'utf8')));
    const hosts = [...Object.entries(file.host ?? {}), [file.server || host, file] as const];
    return hosts.map(([address, settings]) => endpointOf(address, settings, folder, host));
  } catch (error) {
    const reason = error instanceof z.ZodError ? z.prettifyError(error) : errorText(error);
    throw new RuntimeError('ERR_IMAGE_PULL', `invalid ${path}: ${reason.split('\n', 2).join(' ').trim()}`);
  }
}

function endpointOf(address: string, settings: z.infer<typeof hostSchema>, folder: string, host: string): Endpoint {
  const url = new URL(/^https?:\/\//.test(address) ? address : `https://${address}`);
  const path = `/${url.pathname.split('/').filter(Boolean).join('/')}`.replace(/\/$/, '');
  const [pair] = [settings.client ?? []].flat();
  const [cert, key] = [pair ?? []].flat();
  return {
    base: url.origin + (settings.override_path || path.endsWith('/v2') ? path : `${path}/v2`),
    isMirror: url.host !== host && !(host === DOCKER_HUB && url.host === 'docker.io'),
    capabilities: settings.capabilities?.length ? settings.capabilities : ALL,
    tls: {
      authorities: [settings.ca ?? []].flat().map((file) => resolve(folder, file)),
      // One file may hold both.
      client: cert === undefined ? undefined : { cert: resolve(folder, cert), key: resolve(folder, key || cert) },
      skipVerify: settings.skip_verify ?? false,
    },
    headers: settings.header ?? {},
  };
}
