/** The CustomResourceDefinitions of Gateway API, as its standard channel has them, for what is served here. */
import { createHash } from 'node:crypto';
import { CONTENT_HASH, contentHash } from '../../../../api/skein/definition-content.js';
import { GATEWAY_GROUP } from '../../../../api/gateway/references.js';
import type { CustomResourceDefinition } from '../../../../api/types/apiextensions-v1.js';
import { gateway, gatewayClass, referenceGrant } from './gateways.js';
import { grpcRoute, httpRoute, tlsRoute } from './routes.js';
import { object, type Schema } from './schema.js';
import { backendTlsPolicy } from './policies.js';

/** The release whose objects these understand. */
const RELEASE = 'v1.6.1';
/** This hash changes with the definition; it is absent on definitions that others created. */
export const DEFINITION_HASH = 'skein.dev/definition';

const AGE = { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp' };
const column = (name: string, jsonPath: string) => ({ name, type: 'string', jsonPath });
const truth = (type: string) => column(type, `.status.conditions[?(@.type=="${type}")].status`);

interface Kind {
  readonly kind: string;
  readonly plural: string;
  readonly shortNames?: string[];
  readonly cluster?: boolean;
  readonly schema: Schema;
  /** The first is stored. */
  readonly versions: readonly string[];
  readonly columns?: readonly object[];
}

const KINDS: readonly Kind[] = [
  {
    kind: 'GatewayClass',
    plural: 'gatewayclasses',
    shortNames: ['gc'],
    cluster: true,
    schema: gatewayClass,
    versions: ['v1', 'v1beta1'],
    columns: [column('Controller', '.spec.controllerName'), truth('Accepted')],
  },
  {
    kind: 'Gateway',
    plural: 'gateways',
    shortNames: ['gtw'],
    schema: gateway,
    versions: ['v1', 'v1beta1'],
    columns: [
      column('Class', '.spec.gatewayClassName'),
      column('Address', '.status.addresses[*].value'),
      truth('Programmed'),
    ],
  },
  {
    kind: 'HTTPRoute',
    plural: 'httproutes',
    schema: httpRoute,
    versions: ['v1', 'v1beta1'],
    columns: [column('Hostnames', '.spec.hostnames')],
  },
  {
    kind: 'GRPCRoute',
    plural: 'grpcroutes',
    schema: grpcRoute,
    versions: ['v1'],
    columns: [column('Hostnames', '.spec.hostnames')],
  },
  { kind: 'TLSRoute', plural: 'tlsroutes', schema: tlsRoute, versions: ['v1'] },
  {
    kind: 'ReferenceGrant',
    plural: 'referencegrants',
    shortNames: ['refgrant'],
    schema: referenceGrant,
    versions: ['v1beta1', 'v1'],
  },
  {
    kind: 'BackendTLSPolicy',
    plural: 'backendtlspolicies',
    shortNames: ['btlspolicy'],
    schema: backendTlsPolicy,
    versions: ['v1'],
  },
];

function definitionOf({ kind, plural, shortNames, cluster, schema, versions, columns = [] }: Kind) {
  const openAPIV3Schema = object({
    apiVersion: { type: 'string' },
    kind: { type: 'string' },
    metadata: { type: 'object' },
    'spec!': schema.spec as Schema,
    ...(schema.status ? { status: schema.status as Schema } : {}),
  });
  const spec = {
    group: GATEWAY_GROUP,
    names: {
      kind,
      listKind: `${kind}List`,
      plural,
      singular: kind.toLowerCase(),
      categories: ['gateway-api'],
      ...(shortNames ? { shortNames } : {}),
    },
    scope: cluster ? 'Cluster' : 'Namespaced',
    versions: versions.map((name, i) => ({
      name,
      served: true,
      storage: i === 0,
      schema: { openAPIV3Schema },
      ...(schema.status ? { subresources: { status: {} } } : {}),
      additionalPrinterColumns: [...columns, AGE],
    })),
  };
  const hash = createHash('sha256').update(JSON.stringify(spec)).digest('hex').slice(0, 16);
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: {
      name: `${plural}.${GATEWAY_GROUP}`,
      annotations: {
        'api-approved.kubernetes.io': 'https://github.com/kubernetes-sigs/gateway-api/pull/4530',
        [`${GATEWAY_GROUP}/bundle-version`]: RELEASE,
        [`${GATEWAY_GROUP}/channel`]: 'standard',
        [DEFINITION_HASH]: hash,
        [CONTENT_HASH]: contentHash(spec.versions),
      },
    },
    spec,
  } as unknown as CustomResourceDefinition;
}

export const gatewayDefinitions = (): CustomResourceDefinition[] => KINDS.map(definitionOf);
