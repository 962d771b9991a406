/** Pods, containers and images for the tests of runtimes. */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pack, type Header } from 'tar-stream';
import { ownPlatform } from '../../../src/node/runtime/containerd/manifests.js';
import type { ContainerConfig, Runtime, Sandbox, SandboxConfig } from '../../../src/node/runtime/runtime.js';

const none = () => Promise.resolve([]);
export const NO_NETWORK = {
  reserve: none,
  attach: none,
  handOver: () => Promise.resolve(),
  detach: () => Promise.resolve(),
};

export const podOf = (uid: string): SandboxConfig => ({
  namespace: 'default',
  name: uid,
  uid,
  attempt: 0,
  hostname: uid,
  hostNetwork: false,
  hostPid: false,
  hostIpc: false,
  shareProcessNamespace: false,
  sysctls: {},
  dns: { servers: [], searches: [], options: [] },
  annotations: {},
});

export const containerIn = (
  { id, namespace, name, uid }: Sandbox,
  image: string,
  container: string,
): ContainerConfig => ({
  pod: { namespace, name, uid },
  sandboxId: id,
  name: container,
  attempt: 0,
  imageId: '',
  image,
  command: ['sleep', '600'],
  args: undefined,
  workingDir: undefined,
  env: [],
  mounts: [],
  resources: { cpuShares: 2, cpuQuotaUs: 0, cpuPeriodUs: 100_000, memoryLimitBytes: 0, oomScoreAdj: 1000 },
  user: undefined,
  groups: [],
  privileged: false,
  readOnlyRootfs: false,
  addCapabilities: [],
  dropCapabilities: [],
  noNewPrivileges: false,
  stdin: false,
  stdinOnce: false,
  tty: false,
  labels: {},
  annotations: {},
});

export const digestOf = (bytes: Uint8Array): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

export type TarEntry = Partial<Header> & { readonly name: string; readonly body?: string | Buffer };

export function tarOf(entries: readonly TarEntry[]): Promise<Buffer> {
  const archive = pack();
  for (const { body = '', ...header } of entries) archive.entry({ mtime: new Date(0), ...header }, body);
  archive.finalize();
  return buffer(Readable.from(archive));
}

export const configOf = (layers: readonly Buffer[], config: object = {}): Buffer =>
  Buffer.from(JSON.stringify({ ...ownPlatform(), config, rootfs: { type: 'layers', diff_ids: layers.map(digestOf) } }));

/** As `docker save` writes it. `stored` gives the bytes that the archive has for a layer. */
export async function archiveOf(
  name: string,
  layers: readonly Buffer[],
  config: object,
  stored = (layer: Buffer) => layer,
): Promise<Readable> {
  const files = layers.map((layer, index) => ({ name: `${index}/layer.tar`, body: stored(layer) }));
  const listing = [{ Config: 'config.json', RepoTags: [name], Layers: files.map((file) => file.name) }];
  const documents = [
    { name: 'config.json', body: configOf(layers, config) },
    { name: 'manifest.json', body: JSON.stringify(listing) },
  ];
  return Readable.from([await tarOf([...files, ...documents])]);
}

/** Standard output and error of a shell script in a container. */
export async function shell(runtime: Runtime, id: string, script: string): Promise<string> {
  let output = '';
  const onStdout = (data: Uint8Array) => (output += Buffer.from(data).toString());
  const { signal } = new AbortController();
  await runtime.exec(id, {
    command: ['sh', '-c', script],
    tty: false,
    stdin: undefined,
    onStdout,
    onStderr: onStdout,
    signal,
  });
  return output.trim();
}

export async function removeAll(runtime: Runtime): Promise<void> {
  const { containers, sandboxes } = await runtime.list();
  for (const { id } of containers) await runtime.removeContainer(id);
  for (const { id } of sandboxes) await runtime.removeSandbox(id);
}
