/** Maps the verified claims of a token to a user, by one authenticator's mappings and rules. Pure. */
import {
  RESERVED_PREFIX,
  USER_INFO,
  type ExpressionRule,
  type JwtAuthenticator,
  type Mapping,
} from '../../../api/authentication/jwt-authenticator.js';
import type { Program } from '../../../api/cel/environment.js';
import { CostBudget } from '../../../api/cel/evaluation.js';
import { CelList, fromAnyJson, fromJson, type Value } from '../../../api/cel/values.js';
import { KUBELET_CLIENT_USER } from '../../../api/skein/node-kinds.js';
import { ownValue } from '../../../base/own-value.js';
import { TokenRefusal } from '../authenticator.js';
import type { UserInfo } from '../user.js';

type Claims = Readonly<Record<string, unknown>>;
type Evaluate = (program: Program, variable: Value) => Value;

/** Steps of all expressions about one token. They run for every request. */
const TOKEN_COST_BUDGET = 100_000;

export const refusal = (why: string, cause?: unknown) => new TokenRefusal(`oidc: ${why}`, { cause });

function textOf(value: Value, what: string): string {
  if (typeof value !== 'string') throw refusal(`${what} must be a string`);
  return value;
}

function textsOf(value: Value, what: string): string[] {
  const items = value instanceof CelList ? [...value] : value === null ? [] : [value];
  if (!items.every((item) => typeof item === 'string')) throw refusal(`${what} must be a string or a list of strings`);
  return items.filter((item) => item !== '');
}

/** Names are passed on in headers, whose readers trim them. */
function checkName(name: string): void {
  if (name.trimStart().startsWith(RESERVED_PREFIX)) {
    throw refusal(`${JSON.stringify(name)} begins with "${RESERVED_PREFIX}", which is reserved`);
  }
  // The cluster binds it to every kubelet's API.
  if (name === KUBELET_CLIENT_USER) throw refusal(`${JSON.stringify(name)} is reserved`);
  if (/\p{Cc}/u.test(name) || name !== name.trim()) {
    throw refusal(`${JSON.stringify(name)} has control characters or surrounding spaces`);
  }
}

function checkRules(rules: readonly ExpressionRule[], variable: Value, evaluate: Evaluate): void {
  for (const { program, message } of rules) {
    if (evaluate(program, variable) === true) continue;
    throw refusal(`validation expression '${program.expression}' failed: ${message}`);
  }
}

const prefixOf = (mapping: Mapping | undefined) => (mapping && 'claim' in mapping ? mapping.prefix : '');

/** Throws a {@link TokenRefusal}. */
export function userOf(authenticator: JwtAuthenticator, claims: Claims): UserInfo {
  const budget = new CostBudget(TOKEN_COST_BUDGET);
  const evaluate: Evaluate = (program, variable) => {
    const result = program.evaluate(() => variable, budget);
    if (!result.ok) throw refusal(`expression '${program.expression}' resulted in error: ${result.message}`);
    return result.value;
  };
  const all = fromAnyJson(claims);
  const mapped = (mapping: Mapping | undefined): Value =>
    mapping && 'program' in mapping
      ? evaluate(mapping.program, all)
      : fromAnyJson(mapping && ownValue(claims, mapping.claim));

  const { username } = authenticator;
  const bare = textOf(mapped(username), 'the username');
  if (bare === '') throw refusal('the username is empty');
  const isEmail = username !== undefined && 'claim' in username && username.claim === 'email';
  if (isEmail && 'email_verified' in claims && claims['email_verified'] !== true) throw refusal('email not verified');
  const name = prefixOf(username) + bare;
  const groups = textsOf(mapped(authenticator.groups), 'groups').map((group) => prefixOf(authenticator.groups) + group);
  for (const given of [name, ...groups]) checkName(given);
  const uid = authenticator.uid ? textOf(mapped(authenticator.uid), 'the uid') : '';
  const extra: Record<string, string[]> = {};
  const { jti } = claims;
  if (typeof jti === 'string' && jti !== '') extra['authentication.kubernetes.io/credential-id'] = [`JTI=${jti}`];
  for (const [key, program] of authenticator.extra) {
    const values = textsOf(evaluate(program, all), key);
    if (values.length > 0) extra[key] = values;
  }

  for (const [claim, value] of authenticator.requiredClaims) {
    if (ownValue(claims, claim) !== value) throw refusal(`required claim ${claim} is absent or has another value`);
  }
  checkRules(authenticator.claimRules, all, evaluate);
  checkRules(authenticator.userRules, fromJson({ username: name, uid, groups, extra }, USER_INFO), evaluate);
  return { name, groups, ...(uid === '' ? {} : { uid }), ...(Object.keys(extra).length === 0 ? {} : { extra }) };
}
