/** Answers with objects and lists of one kind, in the representation that the client accepts. */
import type { Clock } from '../../../base/clock.js';
import type { KubeObject } from '../../../api/object.js';
import { apiVersionOf } from '../../../api/resource.js';
import type { ResourceInfo } from '../../../api/schema/registry.js';
import { FORMATS } from '../reads/formats.js';
import { partialOf, rowsFor, tableFor } from '../tables/table.js';
import { negotiate, type Representation } from './negotiation.js';
import { sendLong } from './streamed-response.js';
import { sendObject } from './response.js';
import type { ApiRequest, ApiResponse } from './messages.js';

export interface ObjectCall {
  readonly request: ApiRequest;
  readonly response: ApiResponse;
  readonly query: URLSearchParams;
  readonly info: ResourceInfo;
}

export interface ListedObjects {
  readonly metadata: object;
  readonly items: readonly KubeObject[];
}

/** Throws a 406 when the client accepts nothing that there is of this kind. */
export const representationFor = ({ request, info }: Pick<ObjectCall, 'request' | 'info'>): Representation =>
  negotiate(request.headers.accept, { protobuf: !info.custom });

const tableOptions = ({ query }: ObjectCall, { metaVersion }: Representation, nowMs: number) => ({
  metaVersion,
  includeObject: query.get('includeObject') ?? 'Metadata',
  nowMs,
});

/** Sends one object: of the kind itself, or a related response (`Scale`, `Status`), which is always shown in full. */
export function sendOne(
  call: ObjectCall,
  code: number,
  object: KubeObject,
  shown: Representation,
  nowMs: number,
  warnings: readonly string[] = [],
): Promise<void> {
  const { request, response, info } = call;
  let view: object = object;
  if (object.kind === info.kind) {
    if (shown.as === 'table') view = tableFor(info, [object], tableOptions(call, shown, nowMs));
    else if (shown.as === 'partial') view = partialOf(object, shown.metaVersion);
  }
  return sendObject(request, response, code, view, shown.format, { warnings });
}

export function sendList(
  call: ObjectCall,
  { metadata, items }: ListedObjects,
  shown: Representation,
  clock: Clock,
  warnings: readonly string[] = [],
): Promise<void> {
  const { request, response, info } = call;
  const { contentType, list } = FORMATS[shown.format];
  const options = { contentType, warnings, clock };
  if (shown.as === 'table') {
    const asked = tableOptions(call, shown, clock.nowMs());
    const { rows: _none, ...head } = { ...tableFor(info, [], asked), metadata };
    return sendLong(request, response, 200, list(head, rowsFor(info, items, asked), 'rows'), options);
  }
  const partial = shown.as === 'partial';
  const head = partial
    ? { kind: 'PartialObjectMetadataList', apiVersion: `meta.k8s.io/${shown.metaVersion}`, metadata }
    : { kind: info.listKind, apiVersion: apiVersionOf(info), metadata };
  const views = partial ? partialsOf(items, shown.metaVersion) : items;
  return sendLong(request, response, 200, list(head, views), options);
}

/** Made as they are needed: a long list of them is as large as the objects. */
function* partialsOf(items: readonly KubeObject[], metaVersion: string): Generator<object> {
  for (const item of items) yield partialOf(item, metaVersion);
}
