/** Seeds of the kinds that extend or configure the API server. */
import type { Doc } from '../documents.js';
import { ref, selector, condition, secret, rule, definition } from './parts.js';
import { seedList } from './seed.js';

const { seeds, kind, more } = seedList();
export const EXTENSIONS_SEEDS = seeds;

// Webhooks and policies are about a group that nobody serves, so none is ever called.
const admission = 'admissionregistration.k8s.io/v1';
const matched = { apiGroups: ['nothing.example'], apiVersions: ['v1'], resources: ['things'], operations: ['CREATE'] };
const matchConditions = [{ name: 'm', expression: 'true' }];
const hook = { name: 'h.example.com', admissionReviewVersions: ['v1'], sideEffects: 'None', rules: [matched] };
kind(
  admission,
  'ValidatingWebhookConfiguration',
  {
    webhooks: [
      {
        ...hook,
        clientConfig: { service: { name: 's', namespace: 'n', path: '/p', port: 443 } },
        matchConditions,
        namespaceSelector: selector,
        timeoutSeconds: 5,
      },
    ],
  },
  {
    also: {
      'webhooks.0.rules.0.resources': [
        ['*', 'a'],
        ['*/*', 'a/b'],
        ['a/*', 'a/b'],
        ['*/b', 'a/b'],
      ],
      'webhooks.0.clientConfig.service.path': ['/', '//', '/a/', '/A_b'],
    },
  },
);
kind(
  admission,
  'MutatingWebhookConfiguration',
  { webhooks: [{ ...hook, clientConfig: { url: 'https://127.0.0.1/p' } }] },
  {
    also: {
      'webhooks.0.clientConfig.url': [
        'http://127.0.0.1',
        'https://u@127.0.0.1',
        'https://127.0.0.1?q',
        'https://127.0.0.1#f',
        'https://',
        'HTTPS://127.0.0.1',
        'https://127.0.0.1:99999',
      ],
    },
  },
);
kind(
  admission,
  'ValidatingAdmissionPolicy',
  {
    spec: {
      paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
      matchConstraints: { resourceRules: [matched] },
      matchConditions,
      variables: [{ name: 'v', expression: '1' }],
      validations: [{ expression: 'true', message: 'm', messageExpression: '"m"', reason: 'Invalid' }],
      auditAnnotations: [{ key: 'k', valueExpression: '"v"' }],
    },
  },
  {
    status: {
      observedGeneration: 1,
      typeChecking: { expressionWarnings: [{ fieldRef: 'spec.validations[0].expression', warning: 'w' }] },
      conditions: [condition],
    },
  },
);
kind(
  admission,
  'ValidatingAdmissionPolicyBinding',
  {
    spec: {
      policyName: 'p',
      validationActions: ['Deny'],
      paramRef: { name: 'r', parameterNotFoundAction: 'Deny' },
      matchResources: { resourceRules: [matched] },
    },
  },
  { also: { 'spec.validationActions': [['Deny', 'Warn']] } },
);
const flow = 'flowcontrol.apiserver.k8s.io/v1';
kind(
  flow,
  'FlowSchema',
  {
    spec: {
      priorityLevelConfiguration: ref,
      matchingPrecedence: 500,
      distinguisherMethod: { type: 'ByUser' },
      rules: [
        {
          subjects: [
            { kind: 'User', user: { name: 'u' } },
            { kind: 'ServiceAccount', serviceAccount: secret },
          ],
          resourceRules: [{ ...rule, namespaces: ['n'] }],
          nonResourceRules: [{ verbs: ['get'], nonResourceURLs: ['/x'] }],
        },
      ],
    },
  },
  { status: { conditions: [condition] } },
);
kind(
  flow,
  'PriorityLevelConfiguration',
  {
    spec: {
      type: 'Limited',
      limited: {
        nominalConcurrencyShares: 1,
        lendablePercent: 1,
        limitResponse: { type: 'Queue', queuing: { queues: 8, handSize: 2, queueLengthLimit: 5 } },
      },
    },
  },
  { also: { 'spec.type': ['Exempt'], 'spec.limited.limitResponse.type': ['Reject'] } },
);
kind(
  'apiregistration.k8s.io/v1',
  'APIService',
  {
    metadata: { name: 'v1.nothing.example' },
    spec: {
      group: 'nothing.example',
      version: 'v1',
      groupPriorityMinimum: 100,
      versionPriority: 1,
      service: { ...secret, port: 443 },
    },
  },
  { update: false },
);
const attributes = {
  resourceAttributes: { namespace: 'diff', verb: 'get', resource: 'pods', fieldSelector: { rawSelector: 'a=b' } },
};
const unsaid = { ignore: /status\.reason/ };
kind('authorization.k8s.io/v1', 'SubjectAccessReview', { metadata: {}, spec: { user: 'u', ...attributes } }, unsaid);
kind(
  'authorization.k8s.io/v1',
  'LocalSubjectAccessReview',
  { metadata: { namespace: 'diff' }, spec: { user: 'u', ...attributes } },
  unsaid,
);
kind('authorization.k8s.io/v1', 'SelfSubjectAccessReview', { metadata: {}, spec: attributes }, unsaid);
kind('authentication.k8s.io/v1', 'TokenReview', { metadata: {}, spec: { token: 't' } });
kind('apiextensions.k8s.io/v1', 'CustomResourceDefinition', definition('things', { type: 'object' }), {
  fixedName: true,
  status: { acceptedNames: { plural: 'things', kind: 'Thing' }, storedVersions: ['v1'] },
});
const spec = (s: Doc) => ({ schema: { openAPIV3Schema: { properties: { spec: s } } } });
const crd = (name: string, version: Doc, rest?: Doc) =>
  more(name, { spec: { versions: [version], ...rest } }, { update: false });
crd(
  'columns',
  {
    subresources: {
      status: {},
      scale: { specReplicasPath: '.spec.r', statusReplicasPath: '.status.r', labelSelectorPath: '.status.s' },
    },
    additionalPrinterColumns: [{ name: 'C', type: 'string', jsonPath: '.spec.c' }],
  },
  {
    conversion: {
      strategy: 'Webhook',
      webhook: { conversionReviewVersions: ['v1'], clientConfig: { service: secret } },
    },
  },
);
crd('string', {
  ...spec({ type: 'string', maxLength: 9, pattern: '^a', enum: ['a'], default: 'a' }),
  selectableFields: [{ jsonPath: '.spec' }],
});
crd(
  'list',
  spec({
    type: 'array',
    'x-kubernetes-list-type': 'map',
    'x-kubernetes-list-map-keys': ['k'],
    items: { type: 'object', required: ['k'], properties: { k: { type: 'string' } } },
  }),
);
crd(
  'rules',
  spec({
    type: 'object',
    properties: { n: { type: 'integer' } },
    'x-kubernetes-validations': [
      { rule: 'self.n > 0', message: 'm', messageExpression: '"m"', fieldPath: '.n', reason: 'FieldValueInvalid' },
    ],
  }),
);
