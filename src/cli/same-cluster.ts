/** Decides whether two kubeconfig entries mean one cluster, without asking a server. */
import { X509Certificate } from 'node:crypto';
import { isClusterName, SHARED_NAMES } from '../api/skein/cluster-name.js';

export interface ClusterEntry {
  readonly name: string;
  readonly server: string | undefined;
  /** One or more certificates in PEM. */
  readonly ca: string | undefined;
}

const PEM_END = '-----END CERTIFICATE-----';

export function isSameCluster(one: ClusterEntry, other: ClusterEntry): boolean {
  if (isClusterName(one.name) && isClusterName(other.name)) return one.name === other.name;
  const isSameServer = one.server === other.server;
  if (one.ca === undefined || other.ca === undefined) return isSameServer;
  // A cluster that was restored from another's backup can have that one's CA.
  if (!isSameServer && [one.name, other.name].includes(SHARED_NAMES.cluster)) return false;
  const owners = ownersOf(one.ca);
  return ownersOf(other.ca).some((owner) => owners.includes(owner));
}

/** skein's CAs name their cluster, also after a rotation. Others have one subject, and differ in their keys. */
function ownersOf(bundle: string): string[] {
  const blocks = bundle.split(PEM_END).filter((block) => block.trim() !== '');
  return blocks.map((block) => {
    try {
      const { subject, publicKey } = new X509Certificate(block + PEM_END);
      return (
        /^OU=skein ([0-9a-f-]{36})/m.exec(subject)?.[1] ?? String(publicKey.export({ type: 'spki', format: 'pem' }))
      );
    } catch {
      // Connecting reports what is wrong with it.
      return block;
    }
  });
}
