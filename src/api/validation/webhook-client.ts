/** Rules of how a webhook is reached: for admission webhooks and for the conversion of custom resources. */
import { dns1035Label, dns1123Subdomain, portNumber } from '../names.js';
import type { WebhookClientConfig } from '../types/admissionregistration-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

const URL_FORM = 'desired format: https://host[/path]';
const REVIEW_VERSIONS = ['v1', 'v1beta1'];

function validateUrl(errors: FieldErrors, at: string, text: string): void {
  const scheme = /^([a-z][a-z0-9+.-]*):/i.exec(text)?.[1]?.toLowerCase() ?? '';
  if (scheme !== 'https') errors.invalid(at, scheme, `'https' is the only allowed URL scheme; ${URL_FORM}`);
  if (!/^:\/\/[^/?#]/.test(text.slice(scheme.length))) errors.invalid(at, '', `host must be specified; ${URL_FORM}`);
  else if (!URL.canParse(text)) errors.required(at, `url must be a valid URL: ${JSON.stringify(text)}; ${URL_FORM}`);
  else {
    const { username, hash, search } = new URL(text);
    if (username !== '') errors.invalid(at, username, 'user information is not permitted in the URL');
    if (hash !== '') errors.invalid(at, hash.slice(1), 'fragments are not permitted in the URL');
    if (search !== '') errors.invalid(at, search.slice(1), 'query parameters are not permitted in the URL');
  }
}

function validateService(
  errors: FieldErrors,
  at: string,
  service: NonNullable<Sent<WebhookClientConfig>['service']>,
): void {
  const { name, namespace, port = 443, path } = service;
  errors.present(`${at}.name`, name);
  errors.present(`${at}.namespace`, namespace);
  for (const detail of portNumber(port)) errors.invalid(`${at}.port`, port, `port is not valid: ${detail}`);
  if (!path || path === '/') return;
  if (!path.startsWith('/')) errors.invalid(`${at}.path`, path, "must start with a '/'");
  for (const [index, step] of path
    .replace(/^\/|\/$/g, '')
    .split('/')
    .entries()) {
    const details = step === '' ? [' may not be empty'] : dns1123Subdomain(step).map((detail) => `: ${detail}`);
    for (const detail of details) errors.invalid(`${at}.path`, path, `segment[${index}]${detail}`);
  }
}

export function validateClientConfig(errors: FieldErrors, at: string, config: Sent<WebhookClientConfig> = {}): void {
  const { url, service } = config;
  if (url !== undefined && service === undefined) validateUrl(errors, `${at}.url`, url);
  else if (service !== undefined && url === undefined) validateService(errors, `${at}.service`, service);
  else errors.required(at, 'exactly one of url or service is required');
}

/** `missing` explains an empty list. */
export function validateReviewVersions(
  errors: FieldErrors,
  at: string,
  versions: readonly string[],
  missing = '',
): void {
  const seen = new Set<string>();
  versions.forEach((version, index) => {
    if (seen.has(version)) errors.invalid(`${at}[${index}]`, version, 'duplicate version');
    else errors.check(`${at}[${index}]`, version, dns1035Label);
    seen.add(version);
  });
  if (versions.length === 0) errors.required(at, missing);
  else if (!REVIEW_VERSIONS.some((version) => seen.has(version))) {
    errors.invalid(at, versions, `must include at least one of ${REVIEW_VERSIONS.join(', ')}`);
  }
}
