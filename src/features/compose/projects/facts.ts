/**
 * A project's certificates, and the copies and backups of its volumes. They are read with the peer's rights. Of a
 * Secret, only what every visitor of the host is sent comes out.
 */
import { X509Certificate } from 'node:crypto';
import { BACKUPSCHEDULES } from '../../../api/backups/resources.js';
import { healthOf } from '../../../api/backups/summary.js';
import { ingressUsers } from '../../../api/gateway/tls-users.js';
import type { KubeObject } from '../../../api/object.js';
import {
  INGRESSES,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  SECRETS,
  type ResourceRef,
} from '../../../api/resource.js';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import type { HostCertificate, ProjectFacts } from '../../../api/skein/project-commands.js';
import { volumeSummaries } from '../../../api/summaries/volumes.js';
import type { Secret } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { unlessMissing } from './operation-record.js';

const MAX_HOSTS = 20;
/** Only the first certificate of a chain is read, from at most this many characters. */
const MAX_PEM_LENGTH = 32_768;

function certificateIn(secret: Secret | undefined, host: string): HostCertificate['certificate'] {
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(Buffer.from(secret?.data?.['tls.crt']?.slice(0, MAX_PEM_LENGTH) ?? '', 'base64'));
  } catch {
    // The Secret is missing, or holds something else. Either way the host has no certificate.
    return undefined;
  }
  if (certificate.checkHost(host.replace('*', 'any')) === undefined) return undefined;
  const { O, CN } = certificate.toLegacyObject().issuer ?? {};
  return { issuer: String(O ?? CN ?? 'an unnamed issuer').slice(0, 100), untilMs: certificate.validToDate.getTime() };
}

export async function projectFacts(client: Client, namespace: string, project: string): Promise<ProjectFacts> {
  // The kind of schedules is installed with the first one.
  const list = async <T extends KubeObject>(resource: ResourceRef<T>, inside = '') =>
    (await client.list(resource, { namespace: inside, resourceVersion: '0' }).catch(unlessMissing))?.items ?? [];
  const isOwn = ({ metadata }: KubeObject) => metadata.labels?.[PROJECT_LABEL] === project;
  const secretNames = new Map(
    (await list(INGRESSES, namespace))
      .filter(isOwn)
      .flatMap(ingressUsers)
      .flatMap(({ hosts, secretName }) => hosts.map((host) => [host, secretName] as const)),
  );
  const hosts = await Promise.all(
    [...secretNames].slice(0, MAX_HOSTS).map(async ([host, name]) => {
      const secret = name ? await client.get(SECRETS, namespace, name).catch(unlessMissing) : undefined;
      return { host, certificate: certificateIn(secret, host) };
    }),
  );
  const claims = (await list(PERSISTENTVOLUMECLAIMS, namespace)).filter(isOwn);
  if (claims.length === 0) return { hosts, volumes: [] };
  const [volumes, leases, nodes, schedules] = await Promise.all([
    list(PERSISTENTVOLUMES),
    list(LEASES, 'kube-system'),
    list(NODES),
    list(BACKUPSCHEDULES),
  ]);
  const sources = { claims, pods: undefined, volumes, leases, nodes, schedules: schedules.map(healthOf) };
  return {
    hosts,
    volumes: volumeSummaries(sources, namespace)
      .filter(({ hasClaim }) => hasClaim)
      .map(({ name, state, tone, node, copies, backup }) => ({ name, state, tone, node, copies, backup })),
  };
}
