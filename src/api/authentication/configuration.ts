/**
 * Reads the ConfigMap that configures OIDC sign-in: upstream's `AuthenticationConfiguration` under `config.yaml`, and
 * the client that people sign in with under `login.yaml`. Unknown fields are errors, because a misspelled rule would
 * let in too many.
 */
import type { ZodType } from 'zod';
import { parseYamlBody } from '../body.js';
import { ApiError } from '../errors.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { compileAuthenticator, type JwtAuthenticator } from './jwt-authenticator.js';
import type { ConfiguredLogin } from './provider-defaults.js';
import { configurationShape, zod } from './configuration-shape.js';

export const CONFIG_KEY = 'config.yaml';
export const LOGIN_KEY = 'login.yaml';
const LIMITS = { maxBytes: 256 * 1024, maxDepth: 20 };

const loginShape = (z = zod()) =>
  z.strictObject({
    issuer: z.string().optional(),
    clientID: z.string().min(1),
    clientSecret: z.string().min(1).optional(),
    scopes: z.array(z.string().regex(/^[!#-[\]-~]+$/)).optional(),
    parameters: z.record(z.string(), z.string()).default({}),
    redirectPort: z.int().min(1).max(65535).optional(),
  });

function decode<T>(errors: FieldErrors, key: string, text: string, shape: ZodType<T>): T | undefined {
  const at = `data[${key}]`;
  try {
    const { value, duplicates } = parseYamlBody(text, LIMITS);
    for (const duplicate of duplicates) errors.forbidden(at, duplicate);
    const { data, error } = shape.safeParse(value);
    for (const { path, message } of error?.issues ?? []) {
      const steps = path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${String(step)}`));
      errors.invalid(at + steps.join(''), '<omitted>', message);
    }
    return data;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    errors.invalid(at, '<omitted>', error.message);
    return undefined;
  }
}

/** The result must not be used when there are errors. */
export function readAuthenticators(errors: FieldErrors, text: string | undefined): JwtAuthenticator[] {
  const root = `data[${CONFIG_KEY}]`;
  if (!errors.present(root, text, 'an AuthenticationConfiguration')) return [];
  const { jwt = [], anonymous } = decode(errors, CONFIG_KEY, text, configurationShape()) ?? {};
  if (anonymous && (anonymous.enabled !== true || (anonymous.conditions ?? []).length > 0)) {
    errors.forbidden(`${root}.anonymous`, 'not supported: RBAC decides what system:unauthenticated may do');
  }
  for (const field of ['url', 'discoveryURL'] as const) {
    const urls = jwt.map(({ issuer }) => issuer[field]);
    for (const [i, url] of urls.entries()) {
      if (url && urls.indexOf(url) < i) errors.duplicate(`${root}.jwt[${i}].issuer.${field}`, url);
    }
  }
  return jwt.map((spec, i) => compileAuthenticator(errors, `${root}.jwt[${i}]`, spec));
}

/** Undefined when there are none, or they are wrong. */
export function readLoginSettings(
  errors: FieldErrors,
  text: string | undefined,
  authenticators: readonly JwtAuthenticator[],
): ConfiguredLogin | undefined {
  const login = text === undefined ? undefined : decode(errors, LOGIN_KEY, text, loginShape());
  if (login === undefined) return undefined;
  const at = `data[${LOGIN_KEY}]`;
  const issuers = authenticators.map(({ issuer }) => issuer);
  const issuer = issuers.find(({ url }) => url === login.issuer || (!login.issuer && issuers.length === 1));
  if (issuer === undefined) {
    errors.invalid(`${at}.issuer`, login.issuer ?? '', `must be the URL of an issuer in ${CONFIG_KEY}`);
  } else if (!issuer.audiences.includes(login.clientID)) {
    errors.invalid(`${at}.clientID`, login.clientID, "must be one of the issuer's audiences");
  } else if (login.scopes && !login.scopes.includes('openid')) {
    errors.invalid(`${at}.scopes`, login.scopes, 'must include openid');
  } else return { ...login, issuer: issuer.url, certificateAuthority: issuer.certificateAuthority };
  return undefined;
}
