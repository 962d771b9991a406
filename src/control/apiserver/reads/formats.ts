/** The formats of answers: what clients can be given, and how it is encoded. */
import { PROTOBUF_MEDIA_TYPE } from '../../../api/body.js';
import { withZeroValues } from '../../../api/schema/zero-values.js';
import * as json from './encoding.js';
import * as protobuf from './protobuf-encoding.js';
import { yaml } from '../../../base/yaml.js';

/** No anchors, as upstream; strings that YAML 1.1 would read as something else (`yes`, `0644`) are quoted. */
const toYaml = (value: object) =>
  Buffer.from(yaml().stringify(value, { aliasDuplicateObjects: false, compat: 'yaml-1.1' }));

function* yamlList(head: object, items: Iterable<object>, field = 'items'): Generator<Buffer> {
  yield toYaml(head);
  let isFirst = true;
  for (const item of items) {
    yield toYaml({ [field]: [withZeroValues(item)] }).subarray(isFirst ? 0 : `${field}:\n`.length);
    isFirst = false;
  }
  if (isFirst) yield toYaml({ [field]: [] });
}

export type Format = 'json' | 'yaml' | 'protobuf';

export interface Encoding {
  readonly contentType: string;
  /** One object with its `apiVersion` and `kind`. */
  readonly object: (object: object) => Buffer;
  /** A list from its head and the items of its `field`, in pieces that are made as they are taken, and may be empty. */
  readonly list: (head: object, items: Iterable<object>, field?: 'rows') => Iterable<Buffer>;
  /** Events one after another; undefined for a format that has no streams. */
  readonly watch:
    { readonly contentType: string; readonly frame: (type: string, object: object) => Buffer } | undefined;
}

/** Encodings of single frozen objects are remembered; those of lists, and YAML, which is for people, are not. */
export const FORMATS: Readonly<Record<Format, Encoding>> = {
  json: {
    contentType: 'application/json',
    object: json.encodeObject,
    list: json.encodeList,
    watch: { contentType: 'application/json', frame: json.encodeWatchFrame },
  },
  yaml: {
    contentType: 'application/yaml',
    object: (object) => toYaml(withZeroValues(object)),
    list: yamlList,
    watch: undefined,
  },
  protobuf: {
    contentType: PROTOBUF_MEDIA_TYPE,
    object: protobuf.encodeObject,
    list: protobuf.encodeList,
    watch: { contentType: `${PROTOBUF_MEDIA_TYPE};stream=watch`, frame: protobuf.encodeWatchFrame },
  },
};
