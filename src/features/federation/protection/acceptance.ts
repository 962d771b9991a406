/** When a cluster becomes the standby of a namespace that a linked cluster protects. */
import { dns1123Label } from '../../../api/names.js';
import { PROTECTION_FINALIZER, PROTECTIONS, STANDBY_FOR } from '../../../api/federation/protection.js';
import { NAMESPACES } from '../../../api/resource.js';
import type { Client } from '../../../client/client.js';
import type { Link } from '../links/link.js';
import { find } from './exporter.js';
import type { Offer } from './messages.js';

/** Returns the reason for refusal, worded for the other cluster's administrator; undefined if there is none. */
export async function acceptanceRefusal(client: Client, link: Link, namespace: string): Promise<string | undefined> {
  if (!link.accepted.includes(namespace) || dns1123Label(namespace).length > 0) {
    return `the other cluster does not accept the namespace: run "skein link share ${link.name} ${namespace}" there`;
  }
  if (await find(client, PROTECTIONS, namespace)) {
    return `the other cluster has another protection of this name: end it with "skein unprotect" there`;
  }
  const present = await find(client, NAMESPACES, namespace);
  if (present?.metadata.deletionTimestamp) return 'the other cluster is deleting its namespace of this name';
  if (!present || present.metadata.annotations?.[STANDBY_FOR] === link.name) return undefined;
  return `the other cluster has a namespace of this name: to use it, run "kubectl annotate namespace ${namespace} ${STANDBY_FOR}=${link.name}" there`;
}

/**
 * The namespace gets none of the home's labels: they select policies, which are for this cluster's administrator to
 * choose.
 */
export async function accept(client: Client, link: Link, { namespace, id, mode, witnessId }: Offer): Promise<void> {
  if ((await acceptanceRefusal(client, link, namespace)) !== undefined) return;
  const present = await find(client, NAMESPACES, namespace);
  if (present && present.metadata.annotations?.[STANDBY_FOR] !== link.name) return;
  if (!present) {
    const labels = { 'pod-security.kubernetes.io/enforce': 'baseline' };
    await client.create(NAMESPACES, {
      metadata: { name: namespace, labels, annotations: { [STANDBY_FOR]: link.name } },
    });
  }
  await client.create(PROTECTIONS, {
    apiVersion: `${PROTECTIONS.group}/${PROTECTIONS.version}`,
    kind: PROTECTIONS.kind,
    metadata: { name: namespace, finalizers: [PROTECTION_FINALIZER] },
    spec: { peer: link.name, mode, copyOf: { uid: id, ...(witnessId === undefined ? {} : { witnessId }) } },
  });
}
