/** The schema of BackendTLSPolicy. skein does not act on it, but other Gateway controllers wait until it is defined. */
import { parentRef } from './routes.js';
import {
  conditions,
  controllerName,
  group,
  hostname,
  kind,
  list,
  object,
  objectName,
  oneOf,
  preciseHostname,
  rules,
  sectionName,
  text,
} from './schema.js';

const reference = { 'group!': group, 'kind!': kind, 'name!': objectName };

const subjectAltName = object(
  { 'type!': oneOf('Hostname', 'URI'), hostname, uri: text(253, { minLength: 1 }) },
  rules([
    "has(self.hostname) == (self.type == 'Hostname') && has(self.uri) == (self.type == 'URI')",
    'must have the field that its type names, and no other',
  ]),
);

const validation = object(
  {
    caCertificateRefs: list(object(reference), 8),
    'hostname!': preciseHostname,
    subjectAltNames: list(subjectAltName, 5),
    wellKnownCACertificates: text(253, { minLength: 1 }),
  },
  rules([
    '(has(self.caCertificateRefs) && size(self.caCertificateRefs) > 0) != has(self.wellKnownCACertificates)',
    'must have exactly one of caCertificateRefs and wellKnownCACertificates',
  ]),
);

export const backendTlsPolicy = {
  spec: object({
    options: { type: 'object', maxProperties: 16, additionalProperties: text(4096) },
    'targetRefs!': list(object({ ...reference, sectionName }), 16, { minItems: 1 }),
    'validation!': validation,
  }),
  status: object({
    'ancestors!': list(object({ 'ancestorRef!': parentRef, conditions, 'controllerName!': controllerName }), 16),
  }),
};
