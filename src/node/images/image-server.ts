/** Gives this node's images to other nodes: the server's end of the `images` methods. */
import { Readable } from 'node:stream';
import type { Caller } from '../../api/node-calls/method.js';
import { NodeCallError, type NodeHandlers } from '../../client/node-calls/calls.js';
import type { Runtime } from '../runtime/runtime.js';
import { findImage } from './pinned-images.js';
import type { Allowed } from './pull-records.js';
import { parseReference } from './reference.js';

/** Archives that are sent at the same time. Each costs the engine a process's worth of compression and disk. */
const MAX_STREAMS = 4;

/** @param allowedFor returns whose credentials let a pod use an image. The other node applies the same rule. */
export function imageHandlers(
  runtime: Pick<Runtime, 'imageStatus' | 'saveImage'>,
  allowedFor: (id: string, reference: string) => Promise<Allowed>,
): NodeHandlers {
  let streams = 0;

  /**
   * A worker cannot be relied on to apply the rule, so it gets neither a private image nor the fingerprints of its
   * credentials.
   */
  async function find(reference: string, { worker }: Caller) {
    if (!parseReference(reference).ok) throw new NodeCallError(400, 'ref is not an image reference');
    const { image, name = reference } = (await findImage(runtime, reference)) ?? {};
    const allowed = image && (await allowedFor(image.id, reference));
    if (!image || (worker && allowed !== undefined)) throw new NodeCallError(404, 'no such image');
    // An archive with the tag would move that on the other node.
    return { ...image, allowed, name: name === reference ? name : image.id };
  }

  /** The engine may take minutes for the first byte, so it is called only after the response has begun. */
  async function* archiveOf(reference: string): AsyncGenerator<Buffer> {
    yield* await runtime.saveImage(reference);
  }

  return {
    async 'images.status'({ ref, platform: wanted }, { caller }) {
      const { id, sizeBytes, allowed, digests, platform, cannotBeSaved } = await find(ref, caller);
      if (cannotBeSaved) throw new NodeCallError(404, 'no such image');
      if (wanted && platform && platform !== wanted) throw new NodeCallError(404, `the image is for ${platform}`);
      return { id, sizeBytes, allowed, digests };
    },
    async 'images.save'({ ref }, { caller }) {
      const { name } = await find(ref, caller);
      if (streams >= MAX_STREAMS) throw new NodeCallError(503, 'too many images are being sent');
      streams++;
      return { content: Readable.from(archiveOf(name), { objectMode: false }).once('close', () => streams--) };
    },
  };
}
