/**
 * Finds an image by `NAME:TAG@DIGEST`. An image that no registry has sent to this machine has no registry's digest
 * here, so the digest may also be the engine's id. Whatever is found has that content; the tag alone never decides.
 */
import type { Image, Runtime } from '../runtime/runtime.js';
import { withDefaultTag } from './reference.js';

export const hasDigest = ({ id, digests }: Image, digest: string): boolean =>
  id === digest || digests.some((one) => one.endsWith(`@${digest}`));

/** The image, and a name by which the runtime knows it. */
export async function findImage(
  runtime: Pick<Runtime, 'imageStatus'>,
  reference: string,
): Promise<{ readonly image: Image; readonly name: string } | undefined> {
  const named = await runtime.imageStatus(reference);
  if (named) return { image: named, name: reference };
  const [tagged = '', digest] = reference.split('@');
  if (!digest?.startsWith('sha256:')) return undefined;
  for (const name of [digest, withDefaultTag(tagged)]) {
    const image = await runtime.imageStatus(name);
    if (image && hasDigest(image, digest)) return { image, name };
  }
  return undefined;
}
