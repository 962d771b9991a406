/**
 * An aggregated API server for a pod. Like those built on k8s.io/apiserver, it reads the front proxy's CA from the cluster and
 * asks the cluster whether each user may do what it asks. Its arguments are the Service's name and the port. It prints its CA.
 */
import type { IncomingMessage } from 'node:http';
import { ExtensionServer, GROUP } from '../../../../integration/apiserver/extension-server.js';
import { call, mounted } from './in-cluster.js';

const VERBS: Readonly<Record<string, string>> = { GET: 'get', POST: 'create', PUT: 'update', DELETE: 'delete' };

async function authorize({ method = '', headersDistinct }: IncomingMessage, namespace?: string): Promise<boolean> {
  const spec = {
    user: headersDistinct['x-remote-user']?.[0],
    groups: headersDistinct['x-remote-group'],
    resourceAttributes: { group: GROUP, resource: 'flunders', verb: VERBS[method], namespace },
  };
  return (await call('/apis/authorization.k8s.io/v1/subjectaccessreviews', { spec })).status.allowed;
}

const [name = '', port] = process.argv.slice(2);
const { data } = await call('/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication');
const service = { namespace: mounted('namespace'), name };
const server = await ExtensionServer.open(service, data['requestheader-client-ca-file'], {
  port: Number(port),
  authorize,
});
process.stdout.write(`caBundle ${server.caBundle}\n`);
