/** POST of a new object. */
import { dropRepeatedOwners } from '../../../api/strategy/owners.js';
import { safeSuffix, uuid } from '../../../base/random.js';
import { ApiError, alreadyExists, badRequest, forbidden, invalid } from '../../../api/errors.js';
import type { Managers } from '../../../api/apply/managers.js';
import type { KubeObject } from '../../../api/object.js';
import { warningsFor } from '../../../api/warnings/warnings.js';
import { applyDefaults } from '../../../api/defaults/defaults.js';
import { deriveFields } from '../../../api/strategy/derived-fields.js';
import { generatedName, prepareForCreate } from '../../../api/strategy/strategy.js';
import { validateCreate } from '../../../api/validation/validate.js';
import { beforeValidation } from './before-validation.js';
import { asIfStored, attributesOf, checkPlace, decodeBody, keyOf, type Outcome, type WriteContext } from './context.js';
import { withoutInherited } from './inherited-errors.js';
import { managersOfNew, setManagers } from './ownership.js';
import { agreedObject } from './staged-admission.js';
import { ensureSystemNamespace } from './system-namespaces.js';
import { yieldsToCreate } from './built-in-objects.js';

/** Attempts at a free generated name, as upstream. */
const NAME_ATTEMPTS = 8;

/** Five characters that make `generateName` a free name; the last attempt may still be taken and is then refused. */
function chooseSuffix({ info, transaction, deps }: WriteContext, { metadata }: KubeObject): string {
  if (metadata.name || !metadata.generateName) return '';
  let suffix = safeSuffix(deps.random);
  for (let attempt = 1; attempt < NAME_ATTEMPTS; attempt++) {
    const name = generatedName(metadata.generateName, suffix);
    if (!transaction.get(keyOf(info, metadata.namespace ?? '', name))) break;
    suffix = safeSuffix(deps.random);
  }
  return suffix;
}

export function createObject(context: WriteContext): Outcome {
  const object = decodeBody(context);
  checkPlace(context, object);
  return { code: 201, body: storeNew(context, object) };
}

/**
 * An error refers to a generated name by its prefix: the client does not know the rest, and controllers that keep
 * retrying would report a different error each time.
 */
function withoutName(error: unknown, name: string, prefix: string): unknown {
  if (!(error instanceof ApiError) || name === '') return error;
  const { code, reason, message, details } = error;
  const known = details?.name === name ? { ...details, name: prefix } : details;
  return new ApiError(code, reason, message.replaceAll(name, prefix), known, { cause: error });
}

/** The steps after decoding, shared with updates and applies that create. `managers` when they are known already. */
export function storeNew(context: WriteContext, sent: KubeObject, managers?: Managers): KubeObject {
  const { info, request, transaction, deps } = context;
  if (request.creationRefused !== undefined) throw forbidden(info, request.name, request.creationRefused);
  const hasVersion = Boolean(sent.metadata.resourceVersion) && sent.metadata.resourceVersion !== '0';
  delete sent.metadata.resourceVersion;
  // These fields are removed before field ownership is assigned.
  delete sent.metadata.deletionTimestamp;
  delete sent.metadata.deletionGracePeriodSeconds;
  applyDefaults(info, sent);
  context.warnings.push(...dropRepeatedOwners(sent));
  const owners = managers ?? managersOfNew(context, sent);
  const isNamed = Boolean(sent.metadata.name);
  const agreed = agreedObject(request, sent);
  const object = agreed ?? sent;
  setManagers(object, owners);
  prepareForCreate(info, object, {
    nowMs: transaction.nowMs,
    // Validating webhooks have seen one already.
    uid: agreed?.metadata.uid ?? uuid(deps.random),
    nameSuffix: chooseSuffix(context, object),
  });
  deriveFields(info, object, undefined, transaction.nowMs);
  const name = object.metadata.name ?? '';
  const attributes = attributesOf(context, 'CREATE', name, object, undefined);
  ensureSystemNamespace(context);
  try {
    const validate = () => withoutInherited(context, object, validateCreate(info, object));
    beforeValidation(info, object, validate, () => deps.admission.admit(attributes, context.lookups));
    const errors = validate();
    if (errors.length > 0) throw invalid(info, name, errors);
    deps.admission.validate(attributes, context.lookups);
  } catch (error) {
    throw isNamed ? error : withoutName(error, name, object.metadata.generateName ?? '');
  }
  context.warnings.push(...warningsFor(info, object));
  // Upstream leaves this to its storage, so admission and validation speak first.
  if (hasVersion) throw badRequest('resourceVersion should not be set on objects to be created');
  const key = keyOf(info, request.namespace, name);
  const present = transaction.get(key);
  if (present) {
    if (!yieldsToCreate(context, present, object)) throw alreadyExists(info, name);
    // To watches and merges, this is an update.
    const { uid, creationTimestamp, generation } = present.metadata;
    Object.assign(object.metadata, { uid, creationTimestamp }, generation && { generation: generation + 1 });
  }
  if (request.dryRun) return asIfStored(info, object);
  const stored = transaction.put(key, object);
  deps.admission.committed(attributes, stored);
  return stored;
}
