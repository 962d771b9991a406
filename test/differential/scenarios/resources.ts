/** Custom resources: formats, value validation, defaults and subresources. */
import { json, merge } from '../documents.js';
import { T, labels, IPS, CIDRS, definition } from '../seeds/parts.js';
import { MERGE, SMP, APPLY, cm, object, string, integer, define, type Scenario } from './scenario.js';

export const resources: Scenario = async (server, step) => {
  const formats = {
    date: ['2020-02-30', '2020-01-01'],
    'date-time': [T, '2020-01-01t00:00:00z', '2020-01-01T00:00:00', '2020-01-01T24:00:00Z'],
    duration: ['1h', '1d', '3 weeks', 'P1D', '1'],
    byte: ['eA==', 'eA', ''],
    uuid: ['a'.repeat(32), 'x'],
    ipv4: IPS,
    ipv6: IPS,
    cidr: CIDRS,
    mac: ['01:02:03:04:05:06', '0102.0304.0506'],
    hostname: ['a.b', 'a_b', 'é.example', '1', 'a.example.'],
    email: ['a@example.com', 'A <a@example.com>', 'a@b', 'a'],
    uri: ['/a', 'a', 'a:b', 'http://a b'],
    hexcolor: ['#fff', 'fff', 'ff'],
    password: [''],
    nothing: ['x'],
  };
  const fields: Record<string, unknown[]> = {
    ...Object.fromEntries(Object.entries(formats).map(([format, v]) => [format, [{ type: 'string', format }, ...v]])),
    int: [{ type: 'integer', format: 'int32', minimum: 1, multipleOf: 2 }, 2, 3, 0, 2.5, '2', 2 ** 32, null],
    number: [{ type: 'number', maximum: 1, exclusiveMaximum: true, multipleOf: 0.1 }, 0.3, 1, 0.35],
    text: [{ type: 'string', maxLength: 2, minLength: 1 }, '😀😀', 'abc', '', 1],
    pattern: [{ type: 'string', pattern: '(?i)^\\pL[[:digit:]]\\z' }, 'É1', 'a1\n'],
    choice: [{ type: 'string', enum: ['a'], nullable: true }, 'b', null],
    either: [{ 'x-kubernetes-int-or-string': true }, 1, 'a', 1.5, true, {}],
    fallback: [
      object({ d: { ...integer, default: 1 }, n: { ...integer, nullable: true, default: 2 } }),
      {},
      { d: null, n: null },
      { z: 1 },
    ],
    set: [
      { type: 'array', items: string, 'x-kubernetes-list-type': 'set', maxItems: 2 },
      ['a', 'a'],
      ['a', 'b', 'c'],
      [null],
      {},
    ],
    keyed: [
      {
        type: 'array',
        'x-kubernetes-list-type': 'map',
        'x-kubernetes-list-map-keys': ['k'],
        items: object({ k: string }, { required: ['k'] }),
      },
      [{ k: 'a' }, { k: 'a' }],
      [{}],
      [1],
    ],
    map: [
      { type: 'object', additionalProperties: string, maxProperties: 1 },
      { a: 1 },
      { a: 'a', b: 'b' },
      { a: null },
    ],
    one: [
      object({ a: string, b: string }, { oneOf: [{ required: ['a'] }, { required: ['b'] }] }),
      {},
      { a: 'a', b: 'b' },
    ],
    not: [{ type: 'string', not: { enum: ['a'] }, anyOf: [{ minLength: 3 }, { pattern: '^a' }] }, 'a', 'b'],
    open: [
      { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
      { a: null, b: [1.5] },
    ],
    embedded: [
      { type: 'object', 'x-kubernetes-embedded-resource': true, 'x-kubernetes-preserve-unknown-fields': true },
      {},
      cm('a/b'),
      cm('x', { metadata: { z: 1 } }),
      cm('x', { metadata: { labels: { a: 1 } } }),
      cm('x', { kind: 'a b' }),
    ],
    fixed: [{ ...string, 'x-kubernetes-validations': [{ rule: 'self == oldSelf', message: 'fixed' }] }],
    replicas: [integer, -1, 2 ** 31],
  };
  const url = await define(
    server,
    definition(
      'values',
      object({
        spec: object(Object.fromEntries(Object.entries(fields).map(([k, [s]]) => [k, s]))),
        status: object({ replicas: integer }),
      }),
      {
        subresources: {
          status: {},
          scale: { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' },
        },
        selectableFields: [{ jsonPath: '.spec.text' }],
        additionalPrinterColumns: [
          { name: 'K', type: 'string', jsonPath: '.spec.keyed[?(@.k=="a")].k' },
          { name: 'All', type: 'string', jsonPath: '.spec.set' },
          { name: 'N', type: 'integer', jsonPath: '.spec.text' },
        ],
      },
    ),
  );
  const head = { apiVersion: 'example.com/v1', kind: 'Value', metadata: { name: 'x' } };
  const one = url + '/x';
  for (const [k, [, ...values]] of Object.entries(fields))
    for (const v of values) await step(`${k} = ${json(v)}`, 'POST', url + '?dryRun=All', { ...head, spec: { [k]: v } });
  for (const b of [
    { kind: undefined },
    { kind: 'Other' },
    { apiVersion: 'example.com/v2' },
    { metadata: { name: 'A' } },
    { metadata: { z: 1 } },
    { metadata: { labels: {}, finalizers: ['plain'] } },
    { status: { replicas: 1 } },
    { spec: null },
    { spec: [] },
  ])
    await step(json(b), 'POST', url + '?dryRun=All', merge(head, b));
  await step('create', 'POST', url, { ...head, spec: { fixed: 'a', text: 'a', set: ['a'], keyed: [{ k: 'a' }] } });
  await step('no resourceVersion', 'PUT', one, head);
  await step('strategic', 'PATCH', one, {}, SMP);
  await step('select', 'GET', url + '?fieldSelector=spec.text=a');
  await step('select', 'GET', url + '?fieldSelector=spec.int=1');
  await step('table', 'GET', one, undefined, { accept: 'application/json;as=Table;g=meta.k8s.io;v=v1' });
  await step('scale', 'GET', one + '/scale');
  for (const s of [
    { set: ['b'] },
    { keyed: [{ k: 'b' }] },
    { text: 'b' },
    { z: 1 },
    { open: { a: { b: [1] } } },
    { fallback: {} },
    { set: ['b', 'b'] },
  ])
    await step('apply ' + json(s), 'PATCH', one + '?fieldManager=a', { ...head, spec: s }, APPLY);
  for (const [sub, p] of [
    ['', { spec: { fixed: 'b' } }],
    ['', { spec: { fixed: null } }],
    ['', { metadata: { labels } }],
    ['', { status: { replicas: 1 } }],
    ['/status', { status: { replicas: 1 }, spec: { text: 'b' } }],
    ['/status', { status: { replicas: 'x' } }],
    ['/scale', { spec: { replicas: 2 } }],
    ['/scale', { spec: { replicas: -1 } }],
  ] as const)
    await step(sub + json(p), 'PATCH', one + sub, p, MERGE);
  await step('delete', 'DELETE', one);
};
