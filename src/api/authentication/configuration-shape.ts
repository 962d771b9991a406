/** The fields of upstream's `AuthenticationConfiguration`. */
import { createRequire } from 'node:module';
import type * as Zod from 'zod';

const MAX_AUTHENTICATORS = 64;

let loaded: typeof Zod | undefined;

/** Loaded when needed: most clusters have no such ConfigMap. */
export const zod = (): typeof Zod => (loaded ??= createRequire(import.meta.url)('zod') as typeof Zod);

export function configurationShape() {
  const z = zod();
  const text = z.string().optional();
  const prefixed = z.strictObject({ claim: text, prefix: text, expression: text }).optional();
  const authenticator = z.strictObject({
    issuer: z.strictObject({
      url: z.string(),
      discoveryURL: text,
      certificateAuthority: text,
      audiences: z.array(z.string()),
      audienceMatchPolicy: text,
      egressSelectorType: text,
    }),
    claimValidationRules: z
      .array(z.strictObject({ claim: text, requiredValue: text, expression: text, message: text }))
      .optional(),
    claimMappings: z.strictObject({
      username: prefixed,
      groups: prefixed,
      uid: z.strictObject({ claim: text, expression: text }).optional(),
      extra: z.array(z.strictObject({ key: z.string(), valueExpression: z.string() })).optional(),
    }),
    userValidationRules: z.array(z.strictObject({ expression: z.string(), message: text })).optional(),
  });
  return z.strictObject({
    apiVersion: z.enum(['v1', 'v1beta1', 'v1alpha1'].map((version) => `apiserver.config.k8s.io/${version}`)),
    kind: z.literal('AuthenticationConfiguration'),
    jwt: z.array(authenticator).max(MAX_AUTHENTICATORS).default([]),
    anonymous: z
      .strictObject({ enabled: z.boolean().optional(), conditions: z.array(z.unknown()).optional() })
      .optional(),
  });
}

export type JwtAuthenticatorSpec = Zod.infer<ReturnType<typeof configurationShape>>['jwt'][number];
