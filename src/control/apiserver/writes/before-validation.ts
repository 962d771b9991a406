/**
 * Mutating admission runs before validation, as in Kubernetes, so that it can complete an object. In Go a missing
 * required field is a zero value; here it is absent, and code that trusts the types can fail on it. Such a failure is
 * the client's mistake.
 */
import { ApiError, invalid, type FieldError } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import type { ResourceInfo } from '../../../api/schema/registry.js';

/**
 * Runs a step on an object that is not validated yet. If it fails unexpectedly on an invalid object, the answer is the
 * 422.
 */
export function beforeValidation<T>(
  info: ResourceInfo,
  object: KubeObject,
  validate: () => FieldError[],
  step: () => T,
): T {
  try {
    return step();
  } catch (error) {
    const errors = error instanceof ApiError ? [] : validate();
    throw errors.length > 0 ? invalid(info, object.metadata.name ?? '', errors) : error;
  }
}
