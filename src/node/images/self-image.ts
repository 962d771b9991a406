/** Makes the image `skein/self` from the running release: Node.js, its libraries and the bundle. */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { readdir, readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { SELF_IMAGE, SELF_MAIN, SELF_NODE } from '../../api/skein/self-image.js';
import { tarOf, type TarEntry } from '../../base/tar.js';
import { runOrThrow } from '../../platform/host/command.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { RuntimeError } from '../runtime/runtime.js';
import { SYSTEM_ROOTS } from '../../platform/host/system-roots.js';
import { ownProgram } from '../../platform/host/programs.js';

const BUNDLE = fileURLToPath(new URL('../../', import.meta.url));
/** Before version 2.34, glibc loads these when it first resolves a name. */
const RESOLVERS = ['libnss_dns.so.2', 'libnss_files.so.2', 'libresolv.so.2'];

/** The image's name in the runtime, which differs for each build. */
export async function selfReference(): Promise<string> {
  const build = await readFile(join(BUNDLE, 'build'), 'utf8').catch((cause: unknown) => {
    throw new RuntimeError('ERR_IMAGE_PULL', 'only an agent that runs a release can make this image', { cause });
  });
  return `${SELF_IMAGE}:${build.trim()}-${process.versions.node}`;
}

/** Another process is asked, because a report stops all threads of its process. */
async function libraries(): Promise<string[]> {
  const listed = await runOrThrow(launchedCommand, ownProgram(process.execPath), [
    '-p',
    'process.report.getReport().sharedObjects.join("\\n")',
  ]);
  const loaded = listed.split('\n').filter((path) => path.startsWith('/'));
  const optional = loaded.flatMap((path) => RESOLVERS.map((name) => join(dirname(path), name)));
  return [...new Set([...loaded, ...optional].filter((path) => existsSync(path)))];
}

/**
 * Distributions build Node.js to read some of its own modules from files, and to take its roots of trust from the
 * system. The Node.js of a release has both built in.
 */
export function filesOutsideNode(defines: readonly string[], exists: (path: string) => boolean) {
  const modules = defines.flatMap((one) => /^NODE_SHARED_BUILTIN_\w+_PATH=(\/.*)/.exec(one)?.[1] ?? []);
  const roots = defines.includes('NODE_OPENSSL_CERT_STORE') ? SYSTEM_ROOTS.find(exists) : undefined;
  return {
    files: [...modules, ...(roots ? [roots] : [])].filter(exists),
    env: roots ? [`SSL_CERT_FILE=${roots}`] : [],
  };
}

async function layerOf(shared: readonly string[]): Promise<TarEntry[]> {
  const all = await readdir(BUNDLE, { recursive: true });
  const bundled = [...all.filter((path) => !path.startsWith('native/buildah/')), '../package.json'];
  const sources = new Map([
    [SELF_NODE, process.execPath],
    ...shared.map((path) => [join(path), path] as const),
    ...bundled.sort().map((path) => [join(SELF_MAIN, '../..', path), join(BUNDLE, path)] as const),
  ]);
  const directories = new Set<string>();
  const files = [] as TarEntry[];
  for (const [target, source] of sources) {
    const stats = await stat(source);
    if (!stats.isFile()) continue;
    for (let above = dirname(target); above !== '/'; above = dirname(above)) directories.add(above.slice(1));
    files.push({
      name: target.slice(1),
      mode: 0o755,
      content: { size: stats.size, open: () => createReadStream(source, { highWaterMark: 2 ** 19 }) },
    });
  }
  return [...[...directories].sort().map((name) => ({ name, type: 'directory' }) as const), ...files];
}

/** The image as `docker save` writes it. The files are read twice, so that they need neither memory nor disk. */
export async function selfArchive(reference: string): Promise<Readable> {
  const shared = await libraries();
  const outside = filesOutsideNode(process.config.target_defaults.defines as string[], existsSync);
  const layer = await layerOf([...shared, ...outside.files]);
  const hash = createHash('sha256');
  let size = 0;
  for await (const chunk of tarOf(layer) as AsyncIterable<Buffer>) {
    hash.update(chunk);
    size += chunk.length;
  }
  const config = {
    os: 'linux',
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    config: {
      Entrypoint: [SELF_NODE, SELF_MAIN],
      User: '65534:65534',
      Env: [
        'HOME=/tmp',
        `LD_LIBRARY_PATH=${[...new Set(shared.map((path) => join(path, '..')))].join(':')}`,
        ...outside.env,
      ],
    },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash.digest('hex')}`] },
  };
  const manifest = [{ Config: 'config.json', RepoTags: [reference], Layers: ['layer.tar'] }];
  return tarOf([
    { name: 'manifest.json', content: Buffer.from(JSON.stringify(manifest)) },
    { name: 'config.json', content: Buffer.from(JSON.stringify(config)) },
    { name: 'layer.tar', content: { size, open: () => tarOf(layer) } },
  ]);
}
