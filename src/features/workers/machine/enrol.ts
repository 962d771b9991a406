/** A worker's join. Each join has a new key, so that certificates from before a removal never count again. */
import { sign } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Node } from '../../../api/types/core-v1.js';
import { WORKER_JOIN_PATH, type WorkerJoinReply, type WorkerJoinRequest } from '../../../api/workers/protocol.js';
import { systemClock, type Clock } from '../../../base/clock.js';
import { silentLogger } from '../../../base/log.js';
import { MachineAddress } from '../../../platform/host/machine-address.js';
import { preflight, type PreflightSettings } from '../../../installation/preflight.js';
import { newNode } from '../../../node/kubelet/node-identity.js';
import { nodeOptionsOf, type NodeObjectSettings } from '../../../node/kubelet/node-options.js';
import { ask } from '../../../security/ca/join-client.js';
import { parseObject, refusalIn } from '../../../security/ca/join-protocol.js';
import { JoinError } from '../../../security/ca/token.js';
import { FORMATS } from '../../../api/formats.js';
import { readIfPresent, writePrivate } from './files.js';
import {
  isFor,
  loadWorkerIdentity,
  newWorkerKey,
  publicKeyOf,
  saveWorkerIdentity,
  type WorkerIdentity,
} from './identity.js';
import { listenHostOf, type AddressSettings } from '../../../cluster/joining/machine-names.js';
import { nodeOf, WORKER_DIRECTORY } from '../../../security/ca/has-identity.js';

/** Kept until the join is complete: the cluster may have registered it although the answer was lost. */
const NEXT_KEY_FILE = 'next-key.pem';

export interface WorkerJoinSettings extends PreflightSettings, AddressSettings, NodeObjectSettings {
  readonly name: string;
}

export interface WorkerJoin {
  readonly node: Node;
  readonly keyPem: string;
  /** The earlier identity of a worker that joins again, and keeps its Node. */
  readonly previous?: WorkerIdentity | undefined;
}

/** Rejects with a `JoinError`. `localAddress` is this machine's end of the connection. */
export async function joinAsWorker(clock: Clock, tokenText: string, { node, keyPem, previous }: WorkerJoin) {
  const publicKey = publicKeyOf(keyPem);
  const request: Omit<WorkerJoinRequest, 'tokenId' | 'tokenSecret'> = {
    node,
    formats: [FORMATS.oldest, FORMATS.newest],
    publicKey: publicKey.toString('base64'),
    ...(previous && {
      clusterId: previous.clusterId,
      previous: {
        publicKey: publicKeyOf(previous.joinKeyPem).toString('base64'),
        signature: sign('sha256', publicKey, previous.joinKeyPem).toString('base64'),
      },
    }),
  };
  const { answer, token } = await ask(clock, tokenText, WORKER_JOIN_PATH, request, undefined);
  const fields = parseObject(answer.body);
  if (answer.status !== 200) throw refusalIn(answer.status, fields);
  const { clusterId, clusterCidr, serviceCidr, ca, certificates, servers } = fields as unknown as WorkerJoinReply;
  if (!isFor(certificates.client, keyPem)) throw new JoinError('failed', 'the peer sent a certificate for another key');
  const own = {
    nodeName: node.metadata.name ?? '',
    keyPem,
    joinKeyPem: keyPem,
    tokenId: token.id,
    joinedAt: token.addresses,
  };
  const identity: WorkerIdentity = { clusterId, clusterCidr, serviceCidr, ca, certificates, servers, ...own };
  return { identity, localAddress: answer.localAddress };
}

/** Joins, and saves the identity. */
export async function enrolWorker(config: WorkerJoinSettings, token: string): Promise<void> {
  const { dataDir } = config;
  const address = await MachineAddress.find({ clock: systemClock, log: silentLogger }, config);
  const previous = await loadWorkerIdentity(dataDir);
  if (!previous) await preflight({ ...config, join: undefined }, listenHostOf(config, address));
  const keyFile = join(dataDir, WORKER_DIRECTORY, NEXT_KEY_FILE);
  const keyPem = (await readIfPresent(keyFile)) ?? newWorkerKey();
  await writePrivate(keyFile, [keyPem]);
  const options = {
    nodeName: (await nodeOf(dataDir)) ?? config.name,
    addresses: [address.current],
    ...nodeOptionsOf(config, address),
  };
  const node = newNode(options, process.arch === 'x64' ? 'amd64' : process.arch);
  const { identity, localAddress } = await joinAsWorker(systemClock, token, { node, keyPem, previous });
  await saveWorkerIdentity(dataDir, identity);
  await rm(keyFile);
  await address.prefer(localAddress);
}
