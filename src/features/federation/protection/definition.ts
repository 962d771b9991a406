/** The CustomResourceDefinition of Protection. */
import { PROTECTIONS, SERVING, STANDBY_READY } from '../../../api/federation/protection.js';
import type { KubeObject } from '../../../api/object.js';
import { groupResourceOf } from '../../../api/resource.js';

const MAX_ENTRIES = 256;
const text = { type: 'string' };
const name = { type: 'string', minLength: 1, maxLength: 253 };
const count = { type: 'integer', minimum: 0, maximum: 2 ** 31 - 1 };
const list = (items: object) => ({ type: 'array', items, maxItems: MAX_ENTRIES });
const map = (values: object) => ({ type: 'object', additionalProperties: values, maxProperties: MAX_ENTRIES });
const object = (properties: object, ...required: readonly string[]) => ({
  type: 'object',
  properties,
  ...(required.length > 0 ? { required } : {}),
});
const described = (schema: object, description: string) => ({ ...schema, description });

const unchanged = (field: string) => ({
  rule: `has(self.${field}) == has(oldSelf.${field}) && (!has(self.${field}) || self.${field} == oldSelf.${field})`,
  message: `${field} cannot be changed: end the protection and create it again`,
});

const spec = {
  ...object(
    {
      peer: described(name, 'The link to the other cluster.'),
      mode: described(
        { ...text, enum: ['Available', 'Exclusive'], default: 'Available' },
        'Available may run in both clusters during a network partition; Exclusive never does.',
      ),
      witness: described(name, 'The link to the third site, which lets an exclusive namespace fail over by itself.'),
      overrides: described(
        object({ replicas: map(count), storageClasses: map(name), hosts: map(name) }),
        'Values that differ in the standby: replicas by deployment/NAME or statefulset/NAME, classes and hosts by their names here.',
      ),
      emptyClaims: described(list(name), 'Claims that may start empty in the other cluster.'),
      maxDataAgeSeconds: described(
        { ...count, minimum: 30 },
        'An older copy takes over only on command. Defaults to 300.',
      ),
      volumesMayDiverge: described(
        { type: 'boolean' },
        'With the mode Available, fail over by itself although both clusters may then write to the volumes.',
      ),
      acceptedKinds: described(
        list(name),
        'CustomResourceDefinitions whose objects this cluster accepts from the other.',
      ),
      move: described(
        object(
          { id: name, to: { ...text, enum: ['Here', 'Peer'] }, epoch: count, force: { type: 'boolean' } },
          'id',
          'to',
          'epoch',
        ),
        'Written by skein move.',
      ),
      copyOf: described(object({ uid: name, witnessId: name }, 'uid'), 'Set in the object that the standby creates.'),
    },
    'peer',
  ),
  'x-kubernetes-validations': [
    ...['peer', 'mode', 'witness', 'copyOf'].map(unchanged),
    { rule: "!has(self.witness) || self.mode == 'Exclusive'", message: 'only the mode Exclusive uses a witness' },
    { rule: '!has(self.witness) || self.witness != self.peer', message: 'the witness must be a third site' },
  ],
};

const condition = object({ type: text, status: text, reason: text, message: text, lastTransitionTime: text });
const status = object({
  role: text,
  phase: text,
  epoch: { type: 'integer' },
  dataAgeSeconds: { type: 'integer' },
  observedMove: text,
  leftBehind: list(text),
  conditions: list(condition),
});

const conditionPath = (type: string, field: string) => `.status.conditions[?(@.type=="${type}")].${field}`;
const COLUMNS = {
  Peer: '.spec.peer',
  Mode: '.spec.mode',
  Role: '.status.role',
  Phase: '.status.phase',
  Serving: conditionPath(SERVING, 'status'),
  Standby: conditionPath(STANDBY_READY, 'message'),
};

export const PROTECTION_DEFINITION: KubeObject = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: groupResourceOf(PROTECTIONS) },
  spec: {
    group: PROTECTIONS.group,
    scope: 'Cluster',
    names: { kind: 'Protection', listKind: 'ProtectionList', plural: 'protections', singular: 'protection' },
    versions: [
      {
        name: PROTECTIONS.version,
        served: true,
        storage: true,
        subresources: { status: {} },
        additionalPrinterColumns: Object.entries(COLUMNS).map(([title, jsonPath]) => ({
          name: title,
          type: 'string',
          jsonPath,
        })),
        schema: {
          openAPIV3Schema: described(
            object({ apiVersion: text, kind: text, metadata: { type: 'object' }, spec, status }, 'spec'),
            'Keeps the namespace of this name ready to run in a linked cluster.',
          ),
        },
      },
    ],
  },
};
