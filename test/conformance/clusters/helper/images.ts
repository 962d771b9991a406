/**
 * The images that rows on real hosts need, made of programs this machine has: no registry. One stands in for upstream's test
 * images: busybox with all its applets, Node.js with `server.mjs` and the bundled `programs`, and a program that is setuid root.
 */
import 'reflect-metadata';
import * as x509 from '@peculiar/x509';
import { build } from 'esbuild';
import { createWriteStream } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { pack, type Header, type Pack } from 'tar-stream';
import { must } from '../../../e2e/harness/command.js';
import { nativeProgram } from '../../../../src/platform/host/native.js';

const PAUSE = ['registry.k8s.io/pause:3.10', 'registry.k8s.io/pause:3.9'];
/** Runs until it is stopped unless told otherwise. */
export const HELPER_IMAGE = 'conformance.example.com/helper:1';
/** Has an entry point and arguments that show in its output. */
export const ENTRYPOINT_IMAGE = 'conformance.example.com/entrypoint:1';

const SCRIPTS = ['sample-apiserver', 'verify-token', 'webhook'] as const;
/** A file in `programs`, which the helper image has as `/NAME.mjs`. */
export type Script = (typeof SCRIPTS)[number];

interface Image {
  readonly names: readonly string[];
  /** Of a Dockerfile. */
  readonly settings: readonly string[];
  readonly fill: (archive: Pack) => Promise<void>;
}

type Entry = Partial<Header> & { readonly name: string };

const add = (archive: Pack, header: Entry, content: Buffer | string = '') => archive.entry(header, content);

async function addBusybox(archive: Pack): Promise<void> {
  const busybox = (await must('sh', ['-c', 'command -v busybox'])).trim();
  for (const name of ['bin', 'dev', 'etc', 'home', 'proc', 'root', 'sys', 'usr', 'usr/bin', 'var', 'var/run']) {
    add(archive, { name, type: 'directory', mode: 0o755 });
  }
  add(archive, { name: 'tmp', type: 'directory', mode: 0o1777 });
  add(archive, { name: 'bin/busybox', mode: 0o755 }, await readFile(busybox));
  for (const applet of (await must(busybox, ['--list'])).trim().split('\n')) {
    if (applet !== 'busybox') add(archive, { name: `bin/${applet}`, type: 'symlink', linkname: 'busybox' });
  }
  add(
    archive,
    { name: 'etc/passwd', mode: 0o644 },
    'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n',
  );
  add(archive, { name: 'etc/group', mode: 0o644 }, 'root:x:0:\nnogroup:x:65534:\n');
}

/** Programs of this machine with the libraries they are linked to, where they look for them. */
async function addPrograms(archive: Pack, programs: Readonly<Record<string, Entry & { readonly from: string }>>) {
  const libraries = new Set<string>();
  for (const [name, { from, ...header }] of Object.entries(programs)) {
    add(archive, { ...header, name }, await readFile(from));
    for (const [path] of (await must('ldd', [from])).matchAll(/(?<=\s)\/\S+/g)) libraries.add(path);
  }
  for (const path of libraries) add(archive, { name: path.slice(1), mode: 0o755 }, await readFile(path));
}

async function addCertificate(archive: Pack): Promise<void> {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const keys = await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const name = 'CN=helper';
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({ name, keys, signingAlgorithm: algorithm });
  const key = Buffer.from(await crypto.subtle.exportKey('pkcs8', keys.privateKey)).toString('base64');
  add(archive, { name: 'tls.crt', mode: 0o644 }, certificate.toString('pem'));
  add(archive, { name: 'tls.key', mode: 0o644 }, `-----BEGIN PRIVATE KEY-----\n${key}\n-----END PRIVATE KEY-----\n`);
}

async function addScript(archive: Pack, name: Script): Promise<void> {
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL(`programs/${name}.ts`, import.meta.url))],
    bundle: true,
    platform: 'node',
    format: 'esm',
    write: false,
    // Bundled CommonJS modules require those of Node.js.
    banner: { js: "const require = (await import('node:module')).createRequire(import.meta.url);" },
  });
  add(archive, { name: `${name}.mjs`, mode: 0o644 }, outputFiles[0]?.text);
}

const IMAGES: readonly Image[] = [
  {
    names: [HELPER_IMAGE],
    settings: ['ENV PATH=/bin:/usr/bin', 'CMD ["sleep", "infinity"]'],
    fill: async (archive) => {
      await addBusybox(archive);
      await addPrograms(archive, {
        'bin/node': { name: '', mode: 0o755, from: process.execPath },
        'bin/effective-id': { name: '', mode: 0o4755, from: '/usr/bin/id' },
      });
      await addCertificate(archive);
      const server = await readFile(fileURLToPath(new URL('server.mjs', import.meta.url)));
      add(archive, { name: 'server.mjs', mode: 0o644 }, server);
      for (const name of SCRIPTS) await addScript(archive, name);
    },
  },
  {
    names: [ENTRYPOINT_IMAGE],
    settings: ['ENV PATH=/bin', 'ENTRYPOINT ["/bin/echo", "image-entrypoint"]', 'CMD ["image", "arguments"]'],
    fill: addBusybox,
  },
  {
    names: PAUSE,
    settings: ['CMD ["/pause"]'],
    fill: (archive) => {
      const program = nativeProgram('pause', process.arch === 'x64' ? 'amd64' : process.arch);
      if (!program) throw new Error(`no pause program for ${process.arch}`);
      add(archive, { name: 'pause', mode: 0o755 }, program);
      return Promise.resolve();
    },
  },
];

/** Gives the images to all these engines, each named as in DOCKER_HOST. Resolves with their names. */
export async function loadImages(engines: readonly string[]): Promise<readonly string[]> {
  const folder = await mkdtemp(join(tmpdir(), 'skein-conformance-images-'));
  try {
    for (const [i, { names, settings, fill }] of IMAGES.entries()) {
      const file = join(folder, `${i}.tar`);
      const archive = pack();
      const written = pipeline(archive, createWriteStream(file));
      await fill(archive);
      archive.finalize();
      await written;
      const changes = settings.flatMap((setting) => ['--change', setting]);
      const [first = '', ...others] = names;
      await Promise.all(
        engines.map(async (engine) => {
          await must('docker', ['--host', engine, 'import', ...changes, file, first]);
          for (const name of others) await must('docker', ['--host', engine, 'tag', first, name]);
        }),
      );
    }
    return IMAGES.flatMap(({ names }) => names);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
