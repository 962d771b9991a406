/** A witness's own precautions, for sequencers of earlier releases, which send it packed records unsealed. */
import { pack, unpack, unseal } from '../../store/log-entry.js';
import type { PeerNetwork } from '../../store/replication/context.js';
import type { Message } from '../../store/replication/messages.js';
import { ciphertextOf, isSecret, type EncodedRecord } from './secret-records.js';

function guarded(message: Message): Message {
  if (message.t === 'sync-digest') {
    const { unpacks: _, ...rest } = message;
    return rest;
  }
  if (message.t !== 'sync-offer') return message;
  // A scrubbed record has no content to return, so it is requested instead.
  const wants = [...message.wants];
  const records = message.records.filter((bytes) => {
    const { key, value } = unseal(bytes) as EncodedRecord;
    const isScrubbed = value !== undefined && isSecret(key) && ciphertextOf(value) === '';
    if (isScrubbed) wants.push(key);
    return !isScrubbed;
  });
  return { ...message, records, wants };
}

export const witnessNetwork = (network: PeerNetwork): PeerNetwork => ({
  ...network,
  send(to, bytes) {
    const [format, message] = unpack(bytes) as [number, Message];
    const sent = guarded(message);
    return network.send(to, sent === message ? bytes : pack([format, sent]));
  },
});
