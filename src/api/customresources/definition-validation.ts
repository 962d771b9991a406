/** Validation of CustomResourceDefinitions, with upstream's texts and field paths. */
import { isDeepStrictEqual } from 'node:util';
import { dns1035Label, dns1123Subdomain, kindName } from '../names.js';
import type {
  CustomResourceColumnDefinition,
  CustomResourceConversion,
  CustomResourceDefinition,
  CustomResourceDefinitionNames,
  CustomResourceDefinitionVersion,
  CustomResourceSubresources,
  JSONSchemaProps,
  SelectableField,
} from '../types/apiextensions-v1.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { validateClientConfig, validateReviewVersions } from '../validation/webhook-client.js';
import { fieldsOf } from './scale.js';
import { validateSchema } from './schema-validation.js';
import { APPROVAL_ANNOTATION, approvalOf, isEstablished, isProtectedGroup } from './status.js';
import { structuralOf } from './structural.js';

/** A new definition. */
export function validateDefinition(errors: FieldErrors, definition: CustomResourceDefinition): void {
  checkSpec(errors, definition, undefined);
  if (storageName(definition) === undefined)
    errors.invalid('status.storedVersions', null, 'must have at least one stored version');
}

/** What did not change is taken as it is: rules may have become stricter since. */
export function validateDefinitionUpdate(
  errors: FieldErrors,
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition,
): void {
  checkSpec(errors, definition, old);
  const { spec } = definition;
  const immutable = (field: string, value: string, before: string) => {
    if (value !== before) errors.immutable(field, value);
  };
  immutable('spec.group', spec.group, old.spec.group);
  immutable('spec.names.plural', spec.names.plural, old.spec.names.plural);
  if (isEstablished(old)) {
    immutable('spec.scope', spec.scope, old.spec.scope);
    immutable('spec.names.kind', spec.names.kind, old.spec.names.kind);
  }
  // The new storage version joins the stored ones when this is written.
  const stored = definition.status?.storedVersions ?? [];
  const storage = storageName(definition);
  const storedVersions = storage === undefined || stored.includes(storage) ? stored : [...stored, storage];
  checkStoredVersions(errors, { ...definition, status: { ...definition.status, storedVersions } });
}

const storageName = ({ spec }: CustomResourceDefinition) => spec.versions.find((version) => version.storage)?.name;

export function validateDefinitionStatus(errors: FieldErrors, { status }: CustomResourceDefinition): void {
  checkNameSyntax(errors, 'status.acceptedNames', status?.acceptedNames ?? {});
}

function checkStoredVersions(errors: FieldErrors, definition: CustomResourceDefinition): void {
  const { spec, status } = definition;
  const stored = status?.storedVersions ?? [];
  const field = 'status.storedVersions';
  if (stored.length === 0) errors.invalid(field, stored, 'must have at least one stored version');
  const storage = storageName(definition);
  stored.forEach((name, index) => {
    if (!spec.versions.some((version) => version.name === name)) {
      errors.invalid(`${field}[${index}]`, name, 'must appear in spec.versions');
    }
  });
  if (stored.length > 0 && storage !== undefined && !stored.includes(storage)) {
    errors.invalid(field, stored, `must have the storage version ${storage}`);
  }
}

function checkSpec(
  errors: FieldErrors,
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition | undefined,
) {
  const { metadata, spec } = definition;
  if (spec === undefined || isDeepStrictEqual(spec, old?.spec)) return;
  const { group, names } = spec;
  const required = `${names?.plural ?? ''}.${group ?? ''}`;
  // The name is checked only on creation, because its parts are immutable.
  if (old === undefined && metadata.name && metadata.name !== required) {
    errors.invalid('metadata.name', metadata.name ?? '', 'must be spec.names.plural+"."+spec.group');
  }
  checkGroup(errors, group ?? '');
  if (!spec.scope) errors.required('spec.scope');
  else errors.oneOf('spec.scope', spec.scope, ['Cluster', 'Namespaced']);
  if (spec.preserveUnknownFields === true) {
    const why =
      'cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead';
    errors.invalid('spec.preserveUnknownFields', true, why);
  }
  checkVersions(errors, spec.versions ?? [], old?.spec.versions ?? []);
  checkNames(errors, names ?? { kind: '', plural: '' });
  checkConversion(errors, spec.conversion);
  const annotation = metadata.annotations?.[APPROVAL_ANNOTATION];
  if (old === undefined && isProtectedGroup(group ?? '')) {
    const { ok, reason, message } = approvalOf(annotation);
    const field = `metadata.annotations[${APPROVAL_ANNOTATION}]`;
    if (reason === 'MissingAnnotation') errors.required(field, message);
    else if (!ok && reason === 'InvalidAnnotation') errors.invalid(field, annotation, message);
  }
}

function checkGroup(errors: FieldErrors, group: string): void {
  if (group === '') {
    errors.required('spec.group');
    return;
  }
  const complaints = dns1123Subdomain(group);
  if (complaints.length > 0) errors.invalid('spec.group', group, complaints.join(','));
  else if (!group.includes('.')) errors.invalid('spec.group', group, 'should be a domain with at least one dot');
}

function checkNameSyntax(errors: FieldErrors, at: string, names: Partial<CustomResourceDefinitionNames>): void {
  const label = (field: string, value: string) => {
    const complaints = dns1035Label(value);
    if (complaints.length > 0) errors.invalid(`${at}.${field}`, value, complaints.join(','));
  };
  for (const field of ['plural', 'singular'] as const) if (names[field]) label(field, names[field]);
  for (const field of ['kind', 'listKind'] as const) errors.optionalName(`${at}.${field}`, names[field], kindName);
  names.shortNames?.forEach((name, index) => label(`shortNames[${index}]`, name));
  if (names.kind && names.kind === names.listKind) {
    errors.invalid(`${at}.listKind`, names.listKind, 'kind and listKind may not be the same');
  }
  names.categories?.forEach((name, index) => label(`categories[${index}]`, name));
}

function checkNames(errors: FieldErrors, names: CustomResourceDefinitionNames): void {
  for (const field of ['plural', 'singular', 'kind', 'listKind'] as const)
    errors.present(`spec.names.${field}`, names[field]);
  checkNameSyntax(errors, 'spec.names', names);
}

type PerVersion = 'schema' | 'subresources' | 'additionalPrinterColumns' | 'selectableFields';
const SHARED: Readonly<Record<PerVersion, string>> = {
  schema: 'spec.validation',
  subresources: 'spec.subresources',
  additionalPrinterColumns: 'spec.additionalPrinterColumns',
  selectableFields: 'spec.selectableFields',
};

/** What all versions have in common is reported once, as if it were written beside them. */
function placesOf<K extends PerVersion>(
  versions: readonly CustomResourceDefinitionVersion[],
  name: K,
): { value: NonNullable<CustomResourceDefinitionVersion[K]> | undefined; path: string; index: number }[] {
  const shared =
    versions.length > 0 && versions.every((version) => isDeepStrictEqual(version[name], versions[0]?.[name]));
  if (shared) return [{ value: versions[0]?.[name] ?? undefined, path: SHARED[name], index: 0 }];
  return versions.map((version, index) => ({
    value: version[name] ?? undefined,
    path: `spec.versions[${index}].${name}`,
    index,
  }));
}

function checkVersions(
  errors: FieldErrors,
  versions: readonly CustomResourceDefinitionVersion[],
  old: readonly CustomResourceDefinitionVersion[],
): void {
  const names = new Set(versions.map(({ name }) => name));
  versions.forEach((version, index) => checkVersion(errors, version, `spec.versions[${index}]`));
  const complaints = versions[0]?.name ? dns1035Label(versions[0].name) : [];
  // The first version is also the single version of older APIs.
  if (complaints.length > 0) errors.invalid('spec.version', versions[0]?.name, complaints.join(','));
  if (names.size < versions.length) errors.invalid('spec.versions', versions, 'must contain unique version names');
  if (versions.filter(({ storage }) => storage).length !== 1) {
    errors.invalid('spec.versions', versions, 'must have exactly one version marked as storage version');
  }
  for (const { value, path, index } of placesOf(versions, 'schema')) {
    const schema = value?.openAPIV3Schema;
    if (schema === undefined) errors.required(`spec.versions[${index}].schema.openAPIV3Schema`);
    else if (!old.some((version) => isDeepStrictEqual(version.schema?.openAPIV3Schema, schema))) {
      const concerned = path === SHARED.schema ? versions : versions.slice(index, index + 1);
      const hasStatus = concerned.some(({ subresources }) => subresources?.status !== undefined);
      validateSchema(errors, schema, `${path}.openAPIV3Schema`, hasStatus);
    }
  }
  for (const { value, path } of placesOf(versions, 'subresources')) if (value) checkSubresources(errors, value, path);
  for (const { value, path } of placesOf(versions, 'additionalPrinterColumns')) {
    (value ?? []).forEach((column, index) => checkColumn(errors, column, `${path}[${index}]`));
  }
  for (const { value, path, index } of placesOf(versions, 'selectableFields')) {
    if (value) checkSelectable(errors, value, path, versions[index]?.schema?.openAPIV3Schema);
  }
}

function checkVersion(errors: FieldErrors, version: CustomResourceDefinitionVersion, path: string): void {
  const complaints = dns1035Label(version.name ?? '');
  if (complaints.length > 0) errors.invalid(`${path}.name`, version.name ?? '', complaints.join(','));
  const { deprecationWarning } = version;
  if (deprecationWarning === undefined) return;
  const complain = (why: string) => errors.invalid(`${path}.deprecationWarning`, deprecationWarning, why);
  if (version.deprecated !== true) {
    complain('can only be set for deprecated versions');
    return;
  }
  if (Buffer.byteLength(deprecationWarning) > 256) complain('must be <= 256 characters long');
  if (deprecationWarning === '') complain('must not be an empty string');
  const unprintable = deprecationWarning.search(UNPRINTABLE);
  if (unprintable < 0) return;
  const index = Buffer.byteLength(deprecationWarning.slice(0, unprintable));
  complain(`must only contain printable UTF-8 characters; non-printable character found at index ${index}`);
}

/** As in Go, the ASCII space is the only printable space. */
const UNPRINTABLE = /[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u;

/** Plain fields only: a path that can be found in a schema. */
function isSimplePath(path: string): boolean {
  return /^(?:\.[A-Za-z_][A-Za-z0-9_-]*)+$/.test(path);
}

const NO_PATH = 'must be a simple json path starting with .';

function checkSubresources(errors: FieldErrors, { scale }: CustomResourceSubresources, path: string): void {
  if (scale === undefined) return;
  const check = (name: string, value: string | undefined, roots: readonly string[], needed: boolean) => {
    const field = `${path}.scale.${name}`;
    if (!value) {
      if (needed) errors.required(field);
      return;
    }
    if (!value.startsWith('.')) errors.invalid(field, value, NO_PATH);
    else if (!roots.some((root) => value.startsWith(`.${root}.`))) {
      const where = roots.length === 1 ? `.${roots[0]}` : 'either .spec or .status';
      errors.invalid(field, value, `should be a json path under ${where}`);
    }
  };
  check('specReplicasPath', scale.specReplicasPath, ['spec'], true);
  check('statusReplicasPath', scale.statusReplicasPath, ['status'], true);
  check('labelSelectorPath', scale.labelSelectorPath, ['spec', 'status'], false);
}

const COLUMN_TYPES = ['boolean', 'date', 'integer', 'number', 'string'];
const COLUMN_FORMATS = ['byte', 'date', 'date-time', 'double', 'float', 'int32', 'int64', 'password'];

function checkColumn(errors: FieldErrors, column: CustomResourceColumnDefinition, path: string): void {
  if (!column.name) errors.required(`${path}.name`);
  if (!column.type) errors.required(`${path}.type`, `must be one of ${COLUMN_TYPES.join(',')}`);
  else if (!COLUMN_TYPES.includes(column.type)) {
    errors.invalid(`${path}.type`, column.type, `must be one of ${COLUMN_TYPES.join(',')}`);
  }
  if (column.format && !COLUMN_FORMATS.includes(column.format)) {
    errors.invalid(`${path}.format`, column.format, `must be one of ${COLUMN_FORMATS.join(',')}`);
  }
  if (!column.jsonPath) errors.required(`${path}.JSONPath`);
  else if (!column.jsonPath.startsWith('.')) errors.invalid(`${path}.JSONPath`, column.jsonPath, NO_PATH);
}

/** Upstream's limit. */
const MAX_SELECTABLE = 8;
const SELECTABLE_TYPES = ['string', 'boolean', 'integer'];

function checkSelectable(
  errors: FieldErrors,
  fields: readonly SelectableField[],
  path: string,
  schema: JSONSchemaProps | undefined,
): void {
  if (fields.length > MAX_SELECTABLE) errors.tooMany(path, fields.length, MAX_SELECTABLE);
  const seen = new Set<string>();
  fields.forEach(({ jsonPath }, index) => {
    const at = `${path}[${index}].jsonPath`;
    if (!jsonPath) {
      errors.required(at);
      return;
    }
    if (seen.has(jsonPath)) errors.duplicate(at, jsonPath);
    seen.add(jsonPath);
    if (!isSimplePath(jsonPath)) {
      errors.invalid(at, jsonPath, 'is an invalid path: must be a simple json path with dots only');
      return;
    }
    const names = fieldsOf(jsonPath);
    if (names[0] === 'metadata') {
      errors.invalid(at, jsonPath, 'must not point to fields in metadata');
      return;
    }
    let node = schema === undefined ? undefined : structuralOf(schema);
    for (const name of names) node = node?.properties.get(name);
    if (node === undefined) errors.invalid(at, jsonPath, 'is an invalid path: does not refer to a valid field');
    else if (!SELECTABLE_TYPES.includes(node.type)) {
      const why =
        'must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.';
      errors.invalid(at, jsonPath, why);
    }
  });
}

function checkConversion(errors: FieldErrors, conversion: CustomResourceConversion | undefined): void {
  if (conversion === undefined) return;
  const path = 'spec.conversion';
  const { strategy, webhook } = conversion;
  if (!strategy) errors.required(`${path}.strategy`);
  else errors.oneOf(`${path}.strategy`, strategy, ['None', 'Webhook']);
  const client = webhook?.clientConfig;
  const versions = webhook?.conversionReviewVersions ?? [];
  if (strategy !== 'Webhook') {
    if (client !== undefined) {
      errors.forbidden(`${path}.webhookClientConfig`, 'should not be set when strategy is not set to Webhook');
    }
    if (versions.length > 0) {
      errors.forbidden(`${path}.conversionReviewVersions`, 'should not be set when strategy is not set to Webhook');
    }
    return;
  }
  if (client === undefined) {
    errors.required(`${path}.webhookClientConfig`, 'required when strategy is set to Webhook');
  } else validateClientConfig(errors, `${path}.webhookClientConfig`, client);
  validateReviewVersions(errors, `${path}.conversionReviewVersions`, versions);
}
