/** Certificates that expire or are missing: those that Ingresses and Gateways serve, and the cluster's CA. */
import { X509Certificate } from 'node:crypto';
import { GATEWAYS } from '../gateway/resources.js';
import { CONFIGMAPS, INGRESSES, SECRETS } from '../resource.js';
import { rfc3339 } from '../../base/clock.js';
import { CLUSTER, MINUTE_MS, problem, subjectOf, type Problem, type World } from './problem.js';
import { missingCertificates } from './missing-certificates.js';
import { ISSUER } from '../gateway/certificate-requests.js';

const DAY_MS = 24 * 60 * MINUTE_MS;
const SERVED_NOTICE_MS = 14 * DAY_MS;
const CA_NOTICE_MS = 60 * DAY_MS;
/** A short-lived certificate is reported in this last share of its life. Renewal is due when a third is left. */
const LAST_SHARE = 1 / 5;
/** How many new certificates of one namespace are parsed in one check; the others wait for the next. */
const MAX_PARSED = 100;
/** Only the first certificate of a chain is read, from at most this many characters. */
const MAX_PEM_LENGTH = 32_768;

/** `null`: the text is no certificate. */
type Validity = { readonly fromMs: number; readonly untilMs: number; readonly names: ReadonlySet<string> } | null;

function validityOf(pem: string | Buffer): Validity {
  try {
    const { validFrom, validTo, subjectAltName = '' } = new X509Certificate(pem);
    const names = new Set(subjectAltName.split(', ').map((name) => name.replace('DNS:', '')));
    return { fromMs: Date.parse(validFrom), untilMs: Date.parse(validTo), names };
  } catch {
    return null;
  }
}

/** Returns the Secrets that listeners refer to, as `namespace/name`. */
const servedSecrets = ({ list }: World) =>
  new Set([
    ...list(INGRESSES).flatMap(({ metadata, spec }) =>
      (spec?.tls ?? []).map(({ secretName }) => `${metadata.namespace}/${secretName}`),
    ),
    ...list(GATEWAYS).flatMap(({ metadata, spec }) =>
      (spec?.listeners ?? []).flatMap(({ tls }) =>
        (tls?.certificateRefs ?? []).map(({ namespace = metadata.namespace, name }) => `${namespace}/${name}`),
      ),
    ),
  ]);

function expiry(validity: Validity | undefined, noticeMs: number, nowMs: number) {
  if (!validity) return undefined;
  const { fromMs, untilMs } = validity;
  if (!(untilMs - nowMs < Math.min(noticeMs, (untilMs - fromMs) * LAST_SHARE))) return undefined;
  const summary = untilMs < nowMs ? 'has an expired certificate' : 'has a certificate that expires soon';
  return { summary, cause: `The certificate is valid until ${rfc3339(untilMs)}.`, severity: 'critical' } as const;
}

/** Returns the rule, which parses each version of a Secret once. */
export function certificateRule(): (world: World) => Problem[] {
  let known = new Map<string, Validity>();
  return (world) => {
    const served = servedSecrets(world);
    const [before, parsed] = [known, new Map<string, number>()];
    known = new Map();
    // Only the names in a Secret that skein has written are known.
    const names = new Map<string, ReadonlySet<string> | undefined>();
    const found = (served.size === 0 ? [] : world.list(SECRETS)).flatMap((secret) => {
      const { namespace, name, uid, resourceVersion } = secret.metadata;
      if (!served.has(`${namespace}/${name}`)) return [];
      names.set(`${namespace}/${name}`, undefined);
      const version = `${uid}/${resourceVersion}`;
      let validity = before.get(version);
      if (validity === undefined) {
        const count = parsed.get(namespace) ?? 0;
        if (count >= MAX_PARSED) return [];
        parsed.set(namespace, count + 1);
        validity = validityOf(Buffer.from(secret.data?.['tls.crt']?.slice(0, MAX_PEM_LENGTH) ?? '', 'base64'));
      }
      known.set(version, validity);
      if (secret.metadata.annotations?.[ISSUER]) names.set(`${namespace}/${name}`, validity?.names ?? new Set());
      const diagnosis = expiry(validity, SERVED_NOTICE_MS, world.nowMs);
      if (!diagnosis) return [];
      const remedy = 'Replace it. If skein requests it by ACME, the Events of the Ingress or Gateway say what failed.';
      const about = subjectOf('Secret', secret);
      return problem({ ...diagnosis, rule: 'CertificateExpiring', about, remedy, group: `certificates/${namespace}` });
    });
    const hasHost = (secret: string, host: string) => {
      const own = names.get(secret);
      return own ? own.has(host) || own.has(host.replace(/^[^.]*/, '*')) : names.has(secret) ? undefined : false;
    };
    return [...caProblems(world), ...found, ...missingCertificates(world, hasHost)];
  };
}

function caProblems({ list, nowMs }: World): Problem[] {
  const root = list(CONFIGMAPS, 'kube-system').find(({ metadata }) => metadata.name === 'kube-root-ca.crt');
  const pem = root?.data?.['ca.crt'];
  // A renewal follows the first certificate.
  const last = pem?.slice(Math.max(0, pem.lastIndexOf('-----BEGIN CERTIFICATE-----')));
  const diagnosis = expiry(last ? validityOf(last) : null, CA_NOTICE_MS, nowMs);
  const remedy = 'Replace the CA with `skein rotate`.';
  return diagnosis ? [problem({ ...diagnosis, rule: 'CertificateExpiring', about: CLUSTER, remedy })] : [];
}
