/** Takes the Dockerfile from the start of a build's context. The agent reads no other part of that archive. */
import { DOCKERFILE, MAX_DOCKERFILE_BYTES } from '../../api/skein/builds.js';
import type { LeadingLines } from '../../base/leading-lines.js';
import { NodeCallError } from '../../client/node-calls/calls.js';

export const BLOCK_BYTES = 512;

/** The ustar header of a plain file; undefined for any other block. */
export function headerIn(block: Buffer) {
  const [name = ''] = block.toString('latin1', 0, 100).split('\0', 1);
  const bytes = Number.parseInt(block.toString('latin1', 124, 136), 8);
  const isFile = block.toString('latin1', 156, 157) === '0' && bytes >= 0;
  return isFile ? { name, bytes, paddedBytes: Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES } : undefined;
}

export async function readDockerfile(body: LeadingLines): Promise<string> {
  const header = headerIn(await body.bytes(BLOCK_BYTES));
  if (header?.name !== DOCKERFILE) throw new NodeCallError(400, 'the context does not start with the Dockerfile');
  if (header.bytes > MAX_DOCKERFILE_BYTES) throw new NodeCallError(400, 'the Dockerfile is larger than 1 MiB');
  return (await body.bytes(header.paddedBytes)).toString('utf8', 0, header.bytes);
}
