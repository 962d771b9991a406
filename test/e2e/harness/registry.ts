/** A container registry on a host of the lab, at 127.0.0.1, which engines trust without TLS. It has one image, with the tag `1`. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { busyboxRoot } from '../../simulator/docker-host.js';
import type { Lab } from './lab.js';

const PROGRAM = fileURLToPath(new URL('registry.mjs', import.meta.url));
const PORT = 5000;

export interface Registry {
  /** Begins the names of its images. */
  readonly address: string;
  /** Of the image's manifest. */
  readonly digest: string;
  close(): void;
}

/** `logins` says for each repository who may pull, as `USER:PASSWORD`. */
export async function openRegistry(
  lab: Lab,
  host: number,
  logins: Readonly<Record<string, string>>,
): Promise<Registry> {
  const blobs: Record<string, string> = {};
  const add = (mediaType: string, data: Buffer) => {
    const digest = `sha256:${createHash('sha256').update(data).digest('hex')}`;
    blobs[digest] = data.toString('base64');
    return { mediaType, size: data.length, digest };
  };
  const json = (value: object) => Buffer.from(JSON.stringify(value));
  const docker = (what: string) => `application/vnd.docker.${what}`;
  const layer = add(docker('image.rootfs.diff.tar.gzip'), await buffer(await busyboxRoot()));
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch;
  const rootfs = { type: 'layers', diff_ids: [layer.digest] };
  const settings = { Env: ['PATH=/bin'], Cmd: ['sleep', '86400'] };
  const config = add(docker('container.image.v1+json'), json({ architecture, os: 'linux', config: settings, rootfs }));
  const mediaType = docker('distribution.manifest.v2+json');
  const { digest } = add(mediaType, json({ schemaVersion: 2, mediaType, config, layers: [layer] }));
  const { program, args, env } = lab.commandOn(host, [process.execPath, PROGRAM]);
  const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['pipe', 'pipe', 'inherit'] });
  child.stdin.end(JSON.stringify({ port: PORT, manifest: digest, blobs, logins }));
  await once(child.stdout, 'data');
  return { address: `127.0.0.1:${PORT}`, digest, close: () => child.kill() };
}
