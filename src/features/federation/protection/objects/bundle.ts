/**
 * A namespace's objects as one compressed `List`, and its place in a cluster: Secrets in kube-system. No controller
 * looks into them, and they are encrypted on disk and hidden from a voting witness as all Secrets are.
 *
 * The limits apply to what crosses a link. What a cluster saves for itself has none, or a former home could not remove
 * a large namespace.
 */
import { createHash } from 'node:crypto';
import { gunzipSync, gzipSync, type ZlibOptions } from 'node:zlib';
import { isRecord } from '../../../../base/is-record.js';
import { parseJson, stringifyJson } from '../../../../base/json.js';
import { ApiError, badRequest, isAlreadyExists } from '../../../../api/errors.js';
import { FENCING_NAMESPACE } from '../../../../api/federation/fencing.js';
import type { KubeObject } from '../../../../api/object.js';
import { SECRETS } from '../../../../api/resource.js';
import type { Secret } from '../../../../api/types/core-v1.js';
import type { Client } from '../../../../client/client.js';
import { isName } from '../../lease/lease-calls.js';
import type { Slot, StoredBundle } from '../state.js';

export const MAX_OBJECTS = 5_000;
const MAX_BYTES = 16 * 2 ** 20;
const PART_BYTES = 512 * 2 ** 10;
export const MAX_PARTS = 8;
const BUNDLE_OF = 'federation.skein.dev/objects-of';

export interface Bundle {
  /** The digest of the JSON, since compression differs between versions. */
  readonly digest: string;
  readonly objects: readonly KubeObject[];
  readonly jsonBytes: number;
  /** Base64. */
  readonly parts: () => readonly string[];
}

const digestOf = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex');
const tooLarge = (limit: string) => new ApiError(413, 'RequestEntityTooLarge', `the namespace has more than ${limit}`);

export function bundleOf(objects: readonly KubeObject[]): Bundle {
  const encode = () => Buffer.from(stringifyJson({ apiVersion: 'v1', kind: 'List', items: objects }));
  const json = encode();
  let parts: string[] | undefined;
  const jsonBytes = json.length;
  return { digest: digestOf(json), objects, jsonBytes, parts: () => (parts ??= split(gzipSync(encode()))) };
}

/** Throws a 413. */
export function requireSendable({ objects, jsonBytes, parts }: Bundle): void {
  if (objects.length > MAX_OBJECTS) throw tooLarge(`${MAX_OBJECTS} objects`);
  if (jsonBytes > MAX_BYTES) throw tooLarge(`${MAX_BYTES / 2 ** 20} MiB of objects`);
  if (parts().length > MAX_PARTS)
    throw tooLarge(`${(MAX_PARTS * PART_BYTES) / 2 ** 20} MiB of objects after compression`);
}

function split(packed: Buffer): string[] {
  const count = Math.ceil(packed.length / PART_BYTES);
  return Array.from({ length: count }, (_, i) =>
    packed.subarray(i * PART_BYTES, (i + 1) * PART_BYTES).toString('base64'),
  );
}

const isObject = (value: unknown): value is KubeObject =>
  isRecord(value) &&
  isName(value['apiVersion']) &&
  isName(value['kind']) &&
  isRecord(value['metadata']) &&
  isName(value['metadata']['name']);

/**
 * Checks the digest, the limits, and that each item has a kind and a name. Nothing else about the items is known to be
 * valid.
 */
export function unpack(parts: readonly string[], digest: string): Bundle {
  const bundle = decode(parts, digest, { maxOutputLength: MAX_BYTES });
  requireSendable(bundle);
  return bundle;
}

function decode(parts: readonly string[], digest: string, options: ZlibOptions = {}): Bundle {
  const packed = Buffer.concat(parts.map((part) => Buffer.from(part, 'base64')));
  const own = split(packed);
  const json = gunzipSync(packed, options);
  if (digestOf(json) !== digest) throw badRequest('the objects do not match their digest');
  const list = parseJson(json.toString());
  const items = isRecord(list) ? list['items'] : undefined;
  if (!Array.isArray(items) || !items.every(isObject)) throw badRequest('the objects are malformed');
  return { digest, objects: items, jsonBytes: json.length, parts: () => own };
}

/** Namespaces have no dots, so the names of two cannot collide. */
const secretName = (namespace: string, slot: Slot, index: number) => `protection-${namespace}.${slot}.${index}`;

/** Creates or replaces one of the Secrets that {@link deleteBundles} finds. */
export async function saveSecret(
  client: Client,
  namespace: string,
  name: string,
  data: Record<string, string>,
): Promise<void> {
  const secret: Secret = {
    metadata: {
      namespace: FENCING_NAMESPACE,
      name,
      labels: { [BUNDLE_OF]: namespace },
      annotations: { 'skein.dev/partition': 'majority' },
    },
    type: 'federation.skein.dev/objects',
    data,
  };
  try {
    await client.create(SECRETS, secret);
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    await client.update(SECRETS, secret);
  }
}

/** Into the slot that `inUse` does not occupy, unless one is given. It counts once the state refers to it. */
export async function saveBundle(
  client: Client,
  namespace: string,
  bundle: Bundle,
  inUse: StoredBundle | undefined,
  slot: Slot = inUse?.slot === 'a' ? 'b' : 'a',
): Promise<StoredBundle> {
  const parts = bundle.parts();
  for (const [index, part] of parts.entries()) {
    await saveSecret(client, namespace, secretName(namespace, slot, index), { 'objects.gz': part });
  }
  const surplus = (name: string) =>
    name.startsWith(`protection-${namespace}.${slot}.`) && Number(name.split('.')[2]) >= parts.length;
  await deleteBundles(client, namespace, surplus);
  return { slot, digest: bundle.digest, parts: parts.length };
}

export async function loadBundle(
  client: Client,
  namespace: string,
  { slot, digest, parts }: StoredBundle,
): Promise<Bundle> {
  const read = (_: unknown, index: number) =>
    client.get(SECRETS, FENCING_NAMESPACE, secretName(namespace, slot, index));
  const secrets = await Promise.all(Array.from({ length: parts }, read));
  return decode(
    secrets.map(({ data }) => data?.['objects.gz'] ?? ''),
    digest,
  );
}

export async function deleteBundles(
  client: Client,
  namespace: string,
  which: (name: string) => boolean = () => true,
): Promise<void> {
  const { items } = await client.list(SECRETS, {
    namespace: FENCING_NAMESPACE,
    labelSelector: `${BUNDLE_OF}=${namespace}`,
  });
  const names = items.map(({ metadata }) => metadata.name);
  for (const name of names.filter(which)) await client.delete(SECRETS, FENCING_NAMESPACE, name);
}
