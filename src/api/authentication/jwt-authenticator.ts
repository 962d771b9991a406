/** Validates one JWT authenticator by the rules of kube-apiserver, and compiles its expressions. */
import { X509Certificate } from 'node:crypto';
import { compile, type Program } from '../cel/environment.js';
import { hasPart } from '../cel/syntax.js';
import { BOOL, DYN, listOf, mapOf, objectType, STRING, type CelType } from '../cel/types.js';
import { dns1123Subdomain } from '../names.js';
import type { FieldErrors } from '../validation/field-errors.js';
import type { JwtAuthenticatorSpec } from './configuration-shape.js';

export type IssuerSpec = JwtAuthenticatorSpec['issuer'];

export type Mapping = { readonly claim: string; readonly prefix: string } | { readonly program: Program };

export interface ExpressionRule {
  readonly program: Program;
  readonly message: string;
}

export interface JwtAuthenticator {
  readonly issuer: IssuerSpec;
  readonly requiredClaims: ReadonlyMap<string, string>;
  readonly claimRules: readonly ExpressionRule[];
  readonly username: Mapping | undefined;
  readonly groups: Mapping | undefined;
  readonly uid: Mapping | undefined;
  readonly extra: ReadonlyMap<string, Program>;
  readonly userRules: readonly ExpressionRule[];
}

/** Names of Kubernetes' own users and groups begin so. No issuer may give them out. */
export const RESERVED_PREFIX = 'system:';

export const USER_INFO = objectType('kubernetes.UserInfo', {
  username: STRING,
  uid: STRING,
  groups: listOf(STRING),
  extra: mapOf(STRING, listOf(STRING)),
});
const CLAIMS = new Map<string, CelType>([['claims', mapOf(STRING, DYN)]]);
const USER = new Map<string, CelType>([['user', USER_INFO]]);
const BOTH = "claim and expression can't both be set";

function validateUrl(errors: FieldErrors, at: string, text: string): void {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol !== 'https:') errors.invalid(at, text, 'URL scheme must be https');
  if (url?.username || url?.password) errors.invalid(at, text, 'URL must not contain a username or password');
  if (url?.search) errors.invalid(at, text, 'URL must not contain a query');
  if (url?.hash) errors.invalid(at, text, 'URL must not contain a fragment');
}

function isCertificate(pem: string): boolean {
  try {
    return new X509Certificate(pem).raw.length > 0;
  } catch {
    return false;
  }
}

function validateIssuer(errors: FieldErrors, at: string, issuer: IssuerSpec): void {
  const { url, discoveryURL, audiences, audienceMatchPolicy: policy, certificateAuthority } = issuer;
  if (errors.present(`${at}.url`, url, 'URL is required')) validateUrl(errors, `${at}.url`, url);
  if (url.startsWith('https://kubernetes.default.svc')) {
    errors.invalid(`${at}.url`, url, 'URL must not be the issuer of service account tokens');
  }
  if (discoveryURL) {
    validateUrl(errors, `${at}.discoveryURL`, discoveryURL);
    if (discoveryURL.replace(/\/$/, '') === url.replace(/\/$/, '')) {
      errors.invalid(`${at}.discoveryURL`, discoveryURL, 'discoveryURL must be different from URL');
    }
  }
  if (audiences.length === 0) errors.required(`${at}.audiences`, 'at least one audience is required');
  const seen = new Set<string>();
  for (const [i, audience] of audiences.entries()) {
    errors.present(`${at}.audiences[${i}]`, audience, "audience can't be empty");
    if (seen.has(audience)) errors.duplicate(`${at}.audiences[${i}]`, audience);
    seen.add(audience);
  }
  if (policy !== 'MatchAny' && (policy || audiences.length > 1)) {
    const rule = audiences.length > 1 ? 'MatchAny for multiple audiences' : 'empty or MatchAny for single audience';
    errors.invalid(`${at}.audienceMatchPolicy`, policy ?? '', `audienceMatchPolicy must be ${rule}`);
  }
  if (certificateAuthority && !isCertificate(certificateAuthority)) {
    errors.invalid(`${at}.certificateAuthority`, '<omitted>', 'data does not contain any valid certificates');
  }
  if (issuer.egressSelectorType) {
    errors.forbidden(`${at}.egressSelectorType`, 'not supported: every peer connects to the issuer directly');
  }
}

function programOf(
  errors: FieldErrors,
  at: string,
  expression: string,
  variables: ReadonlyMap<string, CelType>,
  results?: readonly CelType[],
): Program | undefined {
  if (!errors.present(at, expression, 'expression is required')) return undefined;
  const compiled = compile(expression, { variables, ...(results ? { results } : {}) });
  if (compiled.ok) return compiled.program;
  errors.invalid(at, expression, `${compiled.issues.length > 0 ? 'compilation failed: ' : ''}${compiled.message}`);
  return undefined;
}

function mappingOf(
  errors: FieldErrors,
  at: string,
  { claim, prefix, expression }: NonNullable<JwtAuthenticatorSpec['claimMappings']['username']>,
): Mapping | undefined {
  if (claim && expression) errors.invalid(at, '', BOTH);
  if (expression) {
    if (prefix !== undefined) errors.invalid(`${at}.prefix`, prefix, "prefix can't be set when expression is set");
    const program = programOf(errors, `${at}.expression`, expression, CLAIMS);
    return program && { program };
  }
  if (!claim) return undefined;
  if (prefix === undefined) {
    errors.required(
      `${at}.prefix`,
      'prefix is required when claim is set. It can be set to an empty string to disable prefixing',
    );
  } else if (prefix.startsWith(RESERVED_PREFIX)) {
    errors.invalid(`${at}.prefix`, prefix, `must not begin with ${RESERVED_PREFIX}`);
  }
  return { claim, prefix: prefix ?? '' };
}

function claimRulesOf(errors: FieldErrors, root: string, rules: JwtAuthenticatorSpec['claimValidationRules'] = []) {
  const requiredClaims = new Map<string, string>();
  const claimRules: ExpressionRule[] = [];
  for (const [i, { claim, requiredValue = '', expression, message = '' }] of rules.entries()) {
    const at = `${root}[${i}]`;
    if (claim && expression) errors.invalid(at, claim, BOTH);
    else if (claim) {
      if (message) errors.invalid(`${at}.message`, message, "message can't be set when claim is set");
      if (requiredClaims.has(claim)) errors.duplicate(`${at}.claim`, claim);
      requiredClaims.set(claim, requiredValue);
    } else if (expression) {
      if (requiredValue) {
        errors.invalid(`${at}.requiredValue`, requiredValue, "requiredValue can't be set when expression is set");
      }
      const program = programOf(errors, `${at}.expression`, expression, CLAIMS, [BOOL]);
      if (program) claimRules.push({ program, message });
    } else errors.required(at, 'claim or expression is required');
  }
  return { requiredClaims, claimRules };
}

function extraOf(errors: FieldErrors, root: string, mappings: JwtAuthenticatorSpec['claimMappings']['extra'] = []) {
  const extra = new Map<string, Program>();
  for (const [i, { key, valueExpression }] of mappings.entries()) {
    const at = `${root}[${i}]`;
    const [, domain = ''] = /^([^/]+)\/[a-z\d/\-._~%!$&'()*+,;=:]+$/.exec(key) ?? [];
    if (dns1123Subdomain(domain).length > 0) {
      errors.invalid(`${at}.key`, key, 'must be a lowercase domain-prefixed path (such as "acme.io/foo")');
    } else if (['.k8s.io', '.kubernetes.io'].some((reserved) => `.${domain}`.endsWith(reserved))) {
      errors.invalid(`${at}.key`, key, 'k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use');
    }
    if (extra.has(key)) errors.duplicate(`${at}.key`, key);
    const program = programOf(errors, `${at}.valueExpression`, valueExpression, CLAIMS);
    if (program) extra.set(key, program);
  }
  return extra;
}

const readsClaim = ({ expression }: Program, claim: string): boolean =>
  hasPart(
    expression,
    (part) =>
      part.kind === 'select' && part.field === claim && part.operand.kind === 'ident' && part.operand.name === 'claims',
  );

/** The result must not be used when there are errors. */
export function compileAuthenticator(errors: FieldErrors, at: string, spec: JwtAuthenticatorSpec): JwtAuthenticator {
  const { issuer, claimMappings: mappings, userValidationRules = [] } = spec;
  const mapped = `${at}.claimMappings`;
  validateIssuer(errors, `${at}.issuer`, issuer);
  const rules = claimRulesOf(errors, `${at}.claimValidationRules`, spec.claimValidationRules);
  if (!mappings.username?.claim && !mappings.username?.expression) {
    errors.required(`${mapped}.username`, 'claim or expression is required');
  }
  const username = mappingOf(errors, `${mapped}.username`, mappings.username ?? {});
  const groups = mappingOf(errors, `${mapped}.groups`, mappings.groups ?? {});
  const uid = mappingOf(errors, `${mapped}.uid`, {
    ...mappings.uid,
    ...(mappings.uid?.expression ? {} : { prefix: '' }),
  });
  const extra = extraOf(errors, `${mapped}.extra`, mappings.extra);
  if (username && 'program' in username && readsClaim(username.program, 'email')) {
    const programs = [username.program, ...extra.values(), ...rules.claimRules.map(({ program }) => program)];
    if (!programs.some((program) => readsClaim(program, 'email_verified'))) {
      const text =
        'claims.email_verified must be used in this expression, an extra or a claim validation rule when claims.email is';
      errors.invalid(`${mapped}.username.expression`, username.program.expression, text);
    }
  }
  const userRules = userValidationRules.flatMap(({ expression, message = '' }, i) => {
    const program = programOf(errors, `${at}.userValidationRules[${i}].expression`, expression, USER, [BOOL]);
    return program ? [{ program, message }] : [];
  });
  return { issuer, ...rules, username, groups, uid, extra, userRules };
}
