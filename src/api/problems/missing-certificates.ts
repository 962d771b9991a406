/** Host names that ask for a certificate by ACME and have none, so that browsers warn of them. Pure. */
import { ATTEMPTS_NAME, readAttempt, type Attempt } from '../gateway/acme-attempts.js';
import { asksForCertificates } from '../gateway/certificate-requests.js';
import { GATEWAYCLASSES, GATEWAYS } from '../gateway/resources.js';
import { gatewayUsers, ingressUsers } from '../gateway/tls-users.js';
import type { Stored } from '../object.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES } from '../resource.js';
import { isServed } from '../skein/ingress-class.js';
import { isOfProject, MINUTE_MS, problem, subjectOf, timeOf, type Problem, type World } from './problem.js';

/** After this, a name without a certificate and without a failed order is one that is never ordered. */
const PATIENCE_MS = 5 * MINUTE_MS;
const MAX_PER_OBJECT = 20;

/** Undefined while the Secret has not been read, and for one that skein does not write. */
export type HasHost = (secret: string, host: string) => boolean | undefined;

export const missingSummary = (host: string): string => `has no certificate for ${host}`;

function explanation(host: string, attempt: Attempt | undefined, without: string) {
  if (!attempt?.hosts.includes(host))
    return host.startsWith('*.')
      ? {
          cause: 'A wildcard can be validated only through DNS.',
          remedy: `Add a DNS provider for its domain, or ${without}.`,
        }
      : { cause: 'It is not ordered; its Events say why.', remedy: `Use a public name of your own, or ${without}.` };
  const why = attempt.reasons?.[host];
  const check =
    why === undefined
      ? `Check that the peers reach ${attempt.server} and that it accepts the name`
      : 'Give the name a DNS record that leads to the cluster, and open port 80';
  return {
    cause: `The ACME server ${why === undefined ? 'has issued none' : 'does not accept the name'}: ${why ?? attempt.message}`,
    remedy: `${check}. The next attempt is at ${attempt.next}. For a private name, ${without}.`,
  };
}

export function missingCertificates({ list, nowMs }: World, hasHost: HasHost): Problem[] {
  const [classes, gatewayClasses] = [list(INGRESSCLASSES), list(GATEWAYCLASSES)];
  const ingresses = list(INGRESSES).filter((one) => asksForCertificates(one) && isServed(one, classes));
  const gateways = list(GATEWAYS).filter(asksForCertificates);
  const users = [
    ...ingresses.flatMap(ingressUsers).map((user) => ({ ...user, kind: 'Ingress' })),
    ...gateways.flatMap((one) => gatewayUsers(one, gatewayClasses)).map((user) => ({ ...user, kind: 'Gateway' })),
  ];
  if (users.length === 0) return [];
  const attempts = list(CONFIGMAPS, 'kube-system').find(({ metadata }) => metadata.name === ATTEMPTS_NAME);
  return users.flatMap(({ object, kind, secretName, hosts }) => {
    const { namespace, creationTimestamp } = object.metadata;
    const secret = `${namespace}/${secretName}`;
    const missing = [...new Set(hosts)].filter((host) => hasHost(secret, host) === false);
    const attempt = missing.length > 0 ? readAttempt(attempts, secret) : undefined;
    const isOld = nowMs - (timeOf(creationTimestamp) ?? nowMs) > PATIENCE_MS;
    const without = `put your own certificate into the Secret ${secretName}${isOfProject(object) ? ' or set `tls: false`' : ''}`;
    const about = subjectOf(kind, object as Stored);
    const isUnordered = (host: string) => isOld && (host.startsWith('*.') || !host.includes('.'));
    return missing
      .filter((host) => attempt?.hosts.includes(host) || isUnordered(host))
      .slice(0, MAX_PER_OBJECT)
      .map((host) =>
        problem({
          rule: 'CertificateMissing',
          about,
          key: `CertificateMissing/${namespace}/${host}`,
          group: `certificates/${namespace}`,
          severity: 'warning',
          summary: missingSummary(host),
          ...explanation(host, attempt, without),
        }),
      );
  });
}
