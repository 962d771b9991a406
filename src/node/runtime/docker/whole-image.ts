/**
 * An image of the cluster's registry as an archive. With its containerd image store, Docker's pull skips a layer that
 * it has in another compression (moby/moby#49784), and a node has the base layers of every image that it has built.
 */
import { get, type IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import * as z from 'zod/mini';
import { OCI_MANIFEST } from '../../../api/registry/manifest.js';
import { tarOf, type TarEntry } from '../../../base/tar.js';

const SILENCE_MS = 120_000;
const MAX_MANIFEST_BYTES = 4 * 2 ** 20;
/** Nodes reach the cluster's registry on loopback, without TLS. */
const LOCAL_IMAGE = /^(127\.0\.0\.1:\d{1,5})\/([^@]+)@(sha256:[\da-f]{64})$/;

const blobSchema = z.object({ digest: z.string().check(z.regex(/^sha256:[\da-f]{64}$/)), size: z.number() });
const manifestSchema = z.object({ mediaType: z.optional(z.string()), config: blobSchema, layers: z.array(blobSchema) });

const nameOf = (digest: string) => `blobs/${digest.replace(':', '/')}`;

function request(url: string, auth: string): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const sent = get(url, { auth, agent: false, timeout: SILENCE_MS }, (response) => {
      if (response.statusCode === 200) resolve(response);
      else sent.destroy(new Error(`the registry answered with ${response.statusCode}`));
    });
    sent.on('error', reject).on('timeout', () => sent.destroy(new Error('the registry has stopped answering')));
  });
}

/** Undefined for an image of another registry, or for several CPUs. The engine checks the digests as it loads them. */
export async function wholeImage(
  reference: string,
  { username, password }: { readonly username: string; readonly password: string },
): Promise<Readable | undefined> {
  const [, host, path, digest] = LOCAL_IMAGE.exec(reference) ?? [];
  if (digest === undefined) return undefined;
  const read = (name: string) => request(`http://${host}/v2/${path}/${name}`, `${username}:${password}`);
  const answer = await read(`manifests/${digest}`);
  if (!(Number(answer.headers['content-length']) <= MAX_MANIFEST_BYTES)) return void answer.destroy();
  const content = await buffer(answer);
  const manifest: unknown = JSON.parse(content.toString());
  if (!z.validate(manifestSchema, manifest)) return undefined;
  async function* blob(name: string): AsyncGenerator<Buffer> {
    yield* await read(`blobs/${name}`);
  }
  const { mediaType = OCI_MANIFEST, config, layers } = manifest;
  const annotations = { 'io.containerd.image.name': reference };
  const index = { schemaVersion: 2, manifests: [{ mediaType, digest, size: content.length, annotations }] };
  const sizes = new Map([config, ...layers].map((one) => [one.digest, one.size]));
  return tarOf([
    { name: 'oci-layout', content: Buffer.from('{"imageLayoutVersion":"1.0.0"}') },
    { name: 'index.json', content: Buffer.from(JSON.stringify(index)) },
    { name: nameOf(digest), content },
    ...Array.from(sizes, ([name, size]): TarEntry => ({
      name: nameOf(name),
      content: { size, open: () => Readable.from(blob(name)) },
    })),
  ]);
}
