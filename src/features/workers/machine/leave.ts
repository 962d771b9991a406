/** A worker removes itself from its cluster, when it is uninstalled. */
import { API_HOST_NAME } from '../../../api/skein/node-kinds.js';
import { NODES } from '../../../api/resource.js';
import type { Clock } from '../../../base/clock.js';
import { HttpClient } from '../../../client/http-client.js';
import { isUnreachable } from '../../../client/http-connection.js';
import { loadWorkerIdentity } from './identity.js';

const CONNECT_MS = 3_000;

/** Returns false when the data directory is not a worker's. Rejects when no peer could be notified. */
export async function leaveAsWorker(clock: Clock, dataDir: string): Promise<boolean> {
  const identity = await loadWorkerIdentity(dataDir);
  if (!identity) return false;
  const { ca, keyPem: key, certificates, servers, joinedAt, nodeName } = identity;
  const options = { ca, key, cert: certificates.client, serverName: API_HOST_NAME, connectTimeoutMs: CONNECT_MS };
  let failure: unknown;
  for (const server of new Set([...servers, ...joinedAt])) {
    const client = new HttpClient({ clock }, { ...options, server: `https://${server}` });
    try {
      await client.delete(NODES, '', nodeName);
      return true;
    } catch (error) {
      if (!isUnreachable(error)) throw error;
      failure = error;
    } finally {
      client.close();
    }
  }
  throw failure;
}
