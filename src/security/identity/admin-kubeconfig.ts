/** The text of `admin.kubeconfig`, for a client certificate with full rights. */
import { SHARED_CONTEXT } from '../../api/previous-release.js';
import { clusterNameOf } from '../../api/skein/cluster-name.js';
import type { CertificatePem } from '../ca/authority.js';

/** Clients merge kubeconfigs by name, so the cluster and the user have names that no other cluster has. */
export function adminKubeconfig(
  clusterId: string,
  apiUrl: string,
  caCertPem: string,
  { certPem, keyPem }: CertificatePem,
): string {
  const name = clusterNameOf(clusterId);
  const base64 = (text: string) => Buffer.from(text).toString('base64');
  return `apiVersion: v1
kind: Config
clusters:
- name: ${name}
  cluster:
    server: ${apiUrl}
    certificate-authority-data: ${base64(caCertPem)}
users:
- name: admin@${name}
  user:
    client-certificate-data: ${base64(certPem)}
    client-key-data: ${base64(keyPem)}
contexts:
- name: ${name}
  context:
    cluster: ${name}
    user: admin@${name}
- name: ${SHARED_CONTEXT}
  context:
    cluster: ${name}
    user: admin@${name}
current-context: ${name}
`;
}
