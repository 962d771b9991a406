/** Finds what outside the peers has not yet followed a key rotation. Reads this peer's store. */
import { X509Certificate } from 'node:crypto';
import { NODES, SECRETS } from '../../api/resource.js';
import { CA_HASH_ANNOTATION } from '../../api/skein/key-rotation.js';
import { isUpstreamKubelet } from '../../api/skein/node-kinds.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { CertificateSigningRequest } from '../../api/types/certificates-v1.js';
import type { ConfigMap, Secret } from '../../api/types/core-v1.js';
import { isWorkerNode } from '../../api/workers/nodes.js';
import type { Dependents } from './phases.js';
import { staleSecrets, type Rotation } from './record.js';
import { isSignedBy } from '../../security/ca/pem.js';
import type { ObjectReader } from '../../store/object-store.js';

type Store = Pick<ObjectReader, 'get' | 'list'>;

export interface DependentsDeps {
  readonly store: Store;
  /** The certificate of the new CA. */
  readonly caPem: string;
  /** Whether a service account token is signed with a key that is about to be retired. */
  readonly isOutgoing: (token: string) => boolean;
}

const EXTENSION_AUTHENTICATION = {
  group: '',
  resource: 'configmaps',
  namespace: 'kube-system',
  name: 'extension-apiserver-authentication',
};
const KUBELET_SIGNER = 'kubernetes.io/kube-apiserver-client-kubelet';
const text = (base64: unknown) => Buffer.from(typeof base64 === 'string' ? base64 : '', 'base64').toString();

/** A node that cannot sign its own certificate, and loses access unless it gets a new one in time. */
const holdsOwnCertificate = ({ metadata }: KubeObject) =>
  isUpstreamKubelet(metadata.labels) || isWorkerNode({ metadata });

export const keylessNodes = (store: Store): Stored[] => store.list(NODES).filter(holdsOwnCertificate);

export function dependentsOf({ phase, to, peers }: Rotation, { store, caPem, isOutgoing }: DependentsDeps): Dependents {
  if (phase === 'distribute') {
    // Aggregated API servers must know the new front proxy CA before a peer uses it.
    const published = (store.get(EXTENSION_AUTHENTICATION) as ConfigMap | undefined)?.data?.['client-ca-file'];
    const { namespace, name } = EXTENSION_AUTHENTICATION;
    return { objects: published?.includes(caPem.trimEnd()) ? [] : [`ConfigMap ${namespace}/${name}`], nodes: [] };
  }
  if (phase !== 'switch') {
    const isStale = phase === 'retire' && peers.some(({ witness }) => witness) && staleSecrets(store).length > 0;
    return { objects: isStale ? ["the witness's copies of Secrets"] : [], nodes: [] };
  }
  const hasOldToken = ({ type, data, metadata }: Secret) =>
    type === 'kubernetes.io/service-account-token' && !metadata.deletionTimestamp && isOutgoing(text(data?.['token']));
  return {
    objects: store
      .list(SECRETS)
      .filter(hasOldToken)
      .map(({ metadata }) => `a new token in Secret ${metadata.namespace}/${metadata.name}`),
    nodes: keylessNodes(store)
      .filter(({ metadata }) => metadata.annotations?.[CA_HASH_ANNOTATION] !== to)
      .map(({ metadata }) => metadata.name),
  };
}

/** Names of the nodes to whose kubelets that CA has issued a client certificate lately. */
export function renewedKubelets(store: Store, caPem: string): string[] {
  const requests = store.list<CertificateSigningRequest>({
    group: 'certificates.k8s.io',
    resource: 'certificatesigningrequests',
  });
  return requests.flatMap(({ spec, status }) => {
    if (spec?.signerName !== KUBELET_SIGNER || !status?.certificate) return [];
    try {
      const pem = text(status.certificate);
      const [, name] = /^CN=system:node:(.+)$/m.exec(new X509Certificate(pem).subject) ?? [];
      return name !== undefined && isSignedBy(pem, caPem) ? [name] : [];
    } catch {
      // Whoever may sign can write any text there.
      return [];
    }
  });
}
