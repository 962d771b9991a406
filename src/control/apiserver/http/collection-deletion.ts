/**
 * `deletecollection` as a series of writes. Upstream deletes the objects one by one too, so a request that fails may be
 * partly done.
 */
import { apiVersionOf } from '../../../api/resource.js';
import type { KubeObject } from '../../../api/object.js';
import type { ResourceInfo } from '../../../api/schema/registry.js';
import type { WriteReply } from '../../../store/object-store.js';
import type { ObjectReads } from '../reads/object-reads.js';
import { parseSelection, type SelectionOptions } from '../reads/selection.js';
import { completed } from '../writes/abridged-objects.js';
import type { WriteRequest } from '../writes/write-request.js';

export interface CollectionDeps {
  readonly reads: Pick<ObjectReads, 'list' | 'select' | 'converted'>;
  readonly store: { readonly revision: number };
  readonly submit: (request: WriteRequest) => Promise<WriteReply>;
}

interface Piece {
  readonly metadata: { readonly continue?: string };
  readonly items: readonly KubeObject[];
}

export async function deleteAll(deps: CollectionDeps, info: ResourceInfo, request: WriteRequest): Promise<WriteReply> {
  const remote = info.view?.remote;
  if (remote === undefined) return deleteKnown(deps, info, request);
  if (request.fieldSelector) return deleteListed(deps, info, request);
  // The sequencer deletes, and returns, the stored versions. The deletion is done even if the webhook cannot show them.
  const reply = await deletePieces(deps, request);
  if (reply.code >= 400) return reply;
  const list = reply.body as Piece;
  const items = await deps.reads.converted(remote, list.items).catch(() => list.items);
  return { ...reply, body: { ...list, items } };
}

async function deleteKnown(deps: CollectionDeps, info: ResourceInfo, request: WriteRequest): Promise<WriteReply> {
  const known = deps.reads.select(info, parseSelection(info, { namespace: request.namespace }));
  const reply = await deletePieces(deps, { ...request, collectionKnownAt: deps.store.revision });
  if (reply.code >= 400) return reply;
  const list = reply.body as Piece;
  const items = completed(list.items, known, { apiVersion: apiVersionOf(info), kind: info.kind });
  return { ...reply, body: { ...list, items } };
}

async function deletePieces({ submit }: CollectionDeps, submitted: WriteRequest): Promise<WriteReply> {
  const items: KubeObject[] = [];
  const warnings = new Set<string>();
  let collectionAfter: string | undefined;
  for (let piece = 0; ; piece++) {
    const request = piece === 0 ? submitted : { ...submitted, id: `${submitted.id}+${piece}` };
    const reply = await submit(collectionAfter === undefined ? request : { ...request, collectionAfter });
    if (reply.code >= 400) return reply;
    const list = reply.body as Piece;
    if (piece === 0 && list.metadata.continue === undefined) return reply;
    items.push(...list.items);
    for (const warning of reply.warnings) warnings.add(warning);
    collectionAfter = list.metadata.continue;
    if (collectionAfter !== undefined) continue;
    return { ...reply, body: { ...list, items }, warnings: [...warnings] };
  }
}

/**
 * A field selector speaks of the version in the request, and the sequencer cannot call the webhook that produces it.
 */
async function deleteListed(
  { reads, submit }: CollectionDeps,
  info: ResourceInfo,
  request: WriteRequest,
): Promise<WriteReply> {
  const listed = await listNow(reads, info, request);
  const items: KubeObject[] = [];
  const warnings = new Set<string>();
  for (const [index, object] of listed.entries()) {
    const { namespace = '', name = '', uid = '' } = object.metadata;
    const deletion = { ...request.deletion, preconditions: { uid } };
    const reply = await submit({ ...request, id: `${request.id}+${index}`, verb: 'delete', namespace, name, deletion });
    for (const warning of reply.warnings) warnings.add(warning);
    // The object is gone, or another has taken its name since it was listed.
    if (reply.code === 404 || (reply.code === 409 && !(await isStillThere(reads, info, object)))) continue;
    if (reply.code >= 400) return reply;
    items.push(object);
  }
  const body = { kind: info.listKind, apiVersion: apiVersionOf(info), metadata: {}, items };
  return { code: 200, body, warnings: [...warnings] };
}

async function listNow(reads: CollectionDeps['reads'], info: ResourceInfo, options: SelectionOptions) {
  const whole = {
    resourceVersion: undefined,
    resourceVersionMatch: undefined,
    limit: 0,
    continueToken: undefined,
    shape: '',
  };
  return (await reads.list(info, { ...whole, selection: parseSelection(info, options) })).items;
}

async function isStillThere(reads: CollectionDeps['reads'], info: ResourceInfo, { metadata }: KubeObject) {
  const named = { namespace: metadata.namespace, fieldSelector: `metadata.name=${metadata.name ?? ''}` };
  return (await listNow(reads, info, named)).some((one) => one.metadata.uid === metadata.uid);
}
