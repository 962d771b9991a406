/** Reads the receivers and the sender's reports from this peer's store. Every peer loads this file. */
import type { Stored } from '../../api/object.js';
import { ALERTS_NAMESPACE, isReceiverSecret, receiverNameOf, RECORD_PREFIX } from '../../api/alerts/objects.js';
import { SECRETS } from '../../api/resource.js';
import type { ConfigMap, Secret } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import type { ObjectReader } from '../../store/object-store.js';
import type { Replica } from '../../store/replication/replica.js';

export type AlertStore = ObjectReader & Pick<Replica, 'registry' | 'view'>;

export const receiverSecrets = (store: ObjectReader): Stored<Secret>[] =>
  store.list(SECRETS, ALERTS_NAMESPACE).filter(isReceiverSecret);

export const recordBy = (store: ObjectReader, peer: string) =>
  store.get({ group: '', resource: 'configmaps', namespace: ALERTS_NAMESPACE, name: RECORD_PREFIX + peer }) as
    ConfigMap | undefined;

/** Returns the name of the peer that sends the alerts of this part of the cluster. */
export function senderIn({ view, registry }: AlertStore): string | undefined {
  const holder = view?.roles['controllers']?.holder;
  return registry?.peers.find(({ id }) => id === holder)?.name;
}

/** Reads a JSON object of strings from a record. A damaged one counts as empty. */
export function textsIn(record: ConfigMap | undefined, key: 'includes' | 'failures'): Record<string, string> {
  try {
    const value: unknown = JSON.parse(record?.data?.[key] ?? '{}');
    const entries = isRecord(value) ? Object.entries(value) : [];
    return Object.fromEntries(entries.filter((entry): entry is [string, string] => typeof entry[1] === 'string'));
  } catch {
    return {};
  }
}

/** Returns the lines for `skein status`. */
export function alertWarnings(store: AlertStore): string[] {
  const [secrets, sender] = [receiverSecrets(store), senderIn(store)];
  if (secrets.length === 0 || !sender) return [];
  const record = recordBy(store, sender);
  if (!record) return [`peer ${sender} has not begun to send alerts`];
  const failures = new Map(Object.entries(textsIn(record, 'failures')));
  return secrets.flatMap((secret) => {
    const failure = failures.get(secret.metadata.uid);
    return failure ? [`alert receiver ${receiverNameOf(secret)} fails: ${failure}`] : [];
  });
}
