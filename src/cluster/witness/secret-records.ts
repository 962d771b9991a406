/** The form in which a witness holds secret objects. Pure, and without the key. */
import type { KubeObject } from '../../api/object.js';
import { formatOf, seal, unseal } from '../../store/log-entry.js';
import { parseKey } from '../../store/object-store.js';
import { CONFLICT_KIND } from '../../store/replication/conflict-log.js';
import type { Stamp } from '../../store/stamp.js';

const SECRET_KINDS: ReadonlySet<string> = new Set(['/secrets', CONFLICT_KIND]);

export function isSecret(key: string): boolean {
  const { group, resource } = parseKey(key);
  return SECRET_KINDS.has(`${group}/${resource}`);
}

/** A record as it is on the wire and on disk; see `encodeRecord`. */
export interface EncodedRecord {
  readonly key: string;
  readonly revision: number;
  readonly version: Stamp;
  readonly birth: Stamp;
  readonly buried: Stamp;
  readonly parts: { readonly metadata: Stamp; readonly spec: Stamp };
  readonly value?: string;
  readonly document?: Uint8Array;
  readonly pending: readonly (readonly [Stamp, string?])[];
}

/** The fields that identify an object stay readable, because the store depends on them. */
export function sealedObject({ apiVersion, kind, metadata }: KubeObject, sealed: string): string {
  const { name, namespace, uid, resourceVersion } = metadata;
  return JSON.stringify({ apiVersion, kind, metadata: { name, namespace, uid, resourceVersion }, sealed });
}

/** The ciphertext of a value; empty for a scrubbed one, undefined for one in clear text. */
export function ciphertextOf(value: string): string | undefined {
  const { sealed } = (JSON.parse(value) ?? {}) as { readonly sealed?: unknown };
  return typeof sealed === 'string' ? sealed : undefined;
}

/** A record with another value, and of the rest only its stamps: its document and earlier writes hold content too. */
export function withValue(bytes: Uint8Array, record: EncodedRecord, value: string | undefined): Uint8Array {
  const { key, revision, version, birth, buried, parts } = record;
  return seal(
    { key, revision, version, birth, buried, parts, ...(value === undefined ? {} : { value }), pending: [] },
    formatOf(bytes),
  );
}

/**
 * A secret record without its clear text; undefined when it has none. A witness has no key to seal it with, so the
 * content is dropped. The record itself stays: a key that a witness lacks would count as deleted.
 */
export function scrubbed(bytes: Uint8Array): Uint8Array | undefined {
  const record = unseal(bytes) as EncodedRecord;
  const { key, value, document, pending } = record;
  if (!isSecret(key)) return undefined;
  if (value !== undefined && ciphertextOf(value) === undefined) {
    return withValue(bytes, record, sealedObject(JSON.parse(value) as KubeObject, ''));
  }
  return document || pending.some(([, text]) => text !== undefined) ? withValue(bytes, record, value) : undefined;
}
