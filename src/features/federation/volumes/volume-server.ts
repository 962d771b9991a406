/**
 * The home's side of `messages.ts`, on every peer. It serves only claims of the recorded offer, to that standby, in
 * that epoch.
 */
import { pipeline } from 'node:stream/promises';
import { isRecord } from '../../../base/is-record.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { ownValue } from '../../../base/own-value.js';
import { ApiError, badRequest, serviceUnavailable } from '../../../api/errors.js';
import { PERSISTENTVOLUMES } from '../../../api/resource.js';
import { MAX_GROUP } from '../../../api/storage/lease-notes.js';
import type { Caller, StreamTaker } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { holderOf } from './holders.js';
import { differenceOf, SEND, TAKE } from './messages.js';
import { isSnapshotId, type CopyNodes, type Taken } from './node-protocol.js';
import { VolumeRecords } from './records.js';

const MAX_HAVE = 8;

const refusal = (why: string) => new ApiError(403, 'Forbidden', why);
/** Other errors would reach the standby without their text. */
function explained(error: unknown): never {
  throw new ApiError(409, 'Conflict', errorText(error));
}

export function volumeServer(
  { client, links, log }: Pick<FederationEnvironment, 'client' | 'links' | 'log'>,
  nodes: CopyNodes,
): Service {
  const records = new VolumeRecords(client);
  /** Transfers by claim: each claim has at most one stream from this peer. */
  const sending = new Map<string, { readonly isAllowed: () => boolean; readonly abort: AbortController }>();
  const cancels: (() => void)[] = [];

  async function authorize({ link }: Caller, parameters: unknown) {
    if (!isRecord(parameters)) throw badRequest('the parameters must be an object');
    const { namespace, claim, epoch } = parameters;
    if (typeof namespace !== 'string' || typeof claim !== 'string') throw badRequest('a claim must be named');
    if (!link.offered.includes(namespace)) throw refusal('the namespace is not offered to this cluster');
    const { offer } = await records.read(namespace);
    const name = offer?.clusterId === link.clusterId && offer.epoch === epoch && ownValue(offer.volumes, claim);
    if (!name) throw refusal('the home does not offer this volume now');
    const holder = await holderOf(client, await client.get(PERSISTENTVOLUMES, '', name));
    return { parameters, name: { namespace, claim }, volume: name, holder, final: offer.final };
  }

  async function admit(caller: Caller, body: unknown) {
    const { parameters, name, volume, holder, final } = await authorize(caller, body);
    const { id, have, term } = parameters;
    if (!isSnapshotId(id) || !Array.isArray(have) || have.length > MAX_HAVE || !have.every(isSnapshotId))
      throw badRequest('invalid snapshot ids');
    if (typeof term !== 'number' || holder.term < term) throw serviceUnavailable('this peer is behind its cluster');
    // The standby has given up on what is still being sent.
    sending.get(`${name.namespace}/${name.claim}`)?.abort.abort();
    const request = { ...name, volume, id: final ?? id, have, isFinal: final !== undefined };
    return { request, node: holder.node, parameters };
  }

  async function take(caller: Caller, body: unknown): Promise<Taken> {
    const { request, node, parameters } = await admit(caller, body);
    const { others: asked = [] } = parameters;
    if (!Array.isArray(asked) || asked.length >= MAX_GROUP || !asked.every(isRecord)) throw badRequest('invalid group');
    const others = [];
    for (const { claim, term, have } of asked) others.push(await admit(caller, { ...parameters, claim, term, have }));
    // Volumes on different nodes have no pod in common, and final snapshots have no pod at all.
    const isGroup = others.length > 0 && !request.isFinal && others.every((one) => one.node === node);
    const together = isGroup && {
      others: others.map(({ request: { claim, volume, have } }) => ({ claim, volume, have })),
    };
    return nodes(node, caller.signal)
      .take({ ...request, ...together })
      .catch(explained);
  }

  async function send(caller: Caller, body: unknown): Promise<StreamTaker> {
    const { name, holder } = await authorize(caller, body);
    const difference = differenceOf(body);
    if (!difference) throw badRequest('invalid snapshot ids');
    const key = `${name.namespace}/${name.claim}`;
    const own = { isAllowed: () => caller.link.offered.includes(name.namespace), abort: new AbortController() };
    sending.get(key)?.abort.abort();
    sending.set(key, own);
    const forget = () => sending.get(key) === own && sending.delete(key);
    const content = await nodes(holder.node, own.abort.signal)
      .send({ ...name, ...difference })
      .catch((error: unknown) => (forget(), explained(error)));
    // Errors are ignored until the stream exists; afterwards the pipeline reports them.
    content.on('error', () => undefined);
    return (stream) => {
      stream.resume();
      pipeline(content, stream, { signal: own.abort.signal })
        .catch((error: unknown) => log.debug('a volume copy was not sent', { claim: key, error: errorText(error) }))
        .finally(forget);
    };
  }

  return {
    name: 'volume-server',
    start() {
      const endWithdrawn = () => sending.forEach(({ isAllowed, abort }) => isAllowed() || abort.abort());
      cancels.push(links.onRequest(TAKE, take), links.onStream(SEND, send), links.onChange(endWithdrawn));
      return Promise.resolve();
    },
    stop() {
      for (const cancel of cancels.splice(0)) cancel();
      for (const { abort } of sending.values()) abort.abort();
      return Promise.resolve();
    },
  };
}
