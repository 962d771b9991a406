/** skein's API server in this process, with a memory store and, like the recorded server, without controllers. */
import { SERVICES } from '../../src/api/resource.js';
import { PRIORITYCLASSES, SYSTEM_PRIORITY_CLASSES } from '../../src/control/controllers/bootstrap/priority-classes.js';
import { startCluster } from '../../test/integration/apiserver/cluster.js';
import { connect, type Server } from './server.js';

export async function startSkein(): Promise<Server> {
  const cluster = await startCluster();
  for (const priorityClass of SYSTEM_PRIORITY_CLASSES) await cluster.client.create(PRIORITYCLASSES, priorityClass);
  const kubernetes = {
    metadata: { namespace: 'default', name: 'kubernetes' },
    spec: { clusterIP: '10.96.0.1', ports: [{ port: 443 }] },
  };
  await cluster.client.create(SERVICES, kubernetes);
  return { send: connect(cluster.server.address.port), settle: () => Promise.resolve(), stop: () => cluster.stop() };
}
