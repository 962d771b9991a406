/**
 * While a peer has an older build, refuses new values of old fields that it could not act on once it orders writes or
 * runs the controllers. Values that are already stored remain allowed.
 */
import { usesNewerCel } from '../../api/cel/newer-features.js';
import { forbidden } from '../../api/errors.js';
import { NEWEST_MINOR, type Features } from '../../api/features/gates.js';
import type { KubeObject } from '../../api/object.js';
import { scopesOf } from '../../api/quota/scopes.js';
import type { ResourceQuota } from '../../api/types/core-v1.js';
import type { AdmissionPlugin } from './admission.js';

const EXPRESSION_FIELDS = new Set(['rule', 'expression', 'messageExpression', 'valueExpression']);

function newerExpressions(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([field, inner]: [string, unknown]) => {
    if (typeof inner !== 'string') return newerExpressions(inner);
    return EXPRESSION_FIELDS.has(field) && usesNewerCel(inner) ? [`the expression ${JSON.stringify(inner)}`] : [];
  });
}

/** The finders by `group/resource`. */
const FINDERS = new Map<string, (object: KubeObject) => string[]>([
  ['apiextensions.k8s.io/customresourcedefinitions', newerExpressions],
  ['admissionregistration.k8s.io/validatingadmissionpolicies', newerExpressions],
  ['admissionregistration.k8s.io/validatingwebhookconfigurations', newerExpressions],
  ['admissionregistration.k8s.io/mutatingwebhookconfigurations', newerExpressions],
  [
    '/resourcequotas',
    (quota) =>
      scopesOf(quota as ResourceQuota).some(({ scopeName }) => scopeName === 'VolumeAttributesClass')
        ? ['the scope VolumeAttributesClass']
        : [],
  ],
]);

export const newerValues = (features: Features): AdmissionPlugin => ({
  name: 'NewerValues',
  handles: ({ subresource }) => features.minor < NEWEST_MINOR && subresource === '',
  validate(attributes) {
    const { group, resource, name, object, oldObject } = attributes;
    const find = FINDERS.get(`${group}/${resource}`);
    if (find === undefined || object === undefined) return;
    const stored = new Set(oldObject && find(oldObject));
    const added = find(object).find((found) => !stored.has(found));
    if (added !== undefined) throw forbidden(attributes, name, `${added} needs every peer to be upgraded first`);
  },
});
