/** Selectors, options of lists and watches, and content negotiation. */
import { textAt } from '../documents.js';
import { createNamespace } from '../server.js';
import { core, cm, type Scenario } from './scenario.js';

export const requests: Scenario = async (server, step) => {
  await createNamespace(server, 'requests');
  const url = core('requests', 'configmaps');
  const mine = url + '?labelSelector=n&';
  for (const n of [1, 2, 3]) await step('create', 'POST', url, cm('c' + n, { metadata: { labels: { n: String(n) } } }));
  for (const s of [
    'n=1',
    'n==1',
    'n,n!=1',
    'n in (1,2)',
    'n in ()',
    'n,n notin (1)',
    'n,!m',
    'n>1',
    'n<x',
    'n=',
    'n in (1,,2)',
    ' n = 1 ',
    'n=1,',
    ',',
    '=1',
    'n=a b',
    'N_/x=1',
    'n in 1',
    'n>=1',
    'in in (in)',
  ])
    await step('labels ' + s, 'GET', `${url}?labelSelector=${encodeURIComponent(s)}`);
  for (const s of [
    'metadata.name=c1',
    'metadata.name!=c1',
    'metadata.name==c1,',
    'metadata.namespace=x',
    'data.a=b',
    'metadata.name',
    'metadata.name=a\\,b',
    'metadata.name=a=b',
    'metadata.name = c1',
    '=',
  ])
    await step('fields ' + s, 'GET', `${mine}fieldSelector=${encodeURIComponent(s)}`);
  for (const [r, fields] of Object.entries({
    pods: 'spec.nodeName spec.host spec.restartPolicy spec.schedulerName spec.serviceAccountName spec.hostNetwork status.phase status.podIP status.podIPs status.nominatedNodeName status.hostIP',
    services: 'spec.clusterIP spec.type',
    secrets: 'type',
    events: 'involvedObject.uid involvedObject.fieldPath reason source type reportingComponent',
    replicationcontrollers: 'status.replicas',
    persistentvolumeclaims: 'status.phase',
  }))
    for (const f of fields.split(' ')) await step(`${r} ${f}`, 'GET', core('requests', `${r}?fieldSelector=${f}=x`));
  for (const at of [
    '/apis/apps/v1/namespaces/requests/replicasets?fieldSelector=status.replicas=1',
    '/apis/batch/v1/namespaces/requests/jobs?fieldSelector=status.successful=1',
    '/apis/events.k8s.io/v1/namespaces/requests/events?fieldSelector=regarding.name=x',
    '/api/v1/nodes?fieldSelector=metadata.namespace=x',
    '/api/v1/namespaces?fieldSelector=name=x',
  ])
    await step(at, 'GET', at);
  for (const o of [
    'limit=2',
    'limit=0',
    'limit=-1',
    'limit=x',
    'continue=x',
    'resourceVersion=0',
    'resourceVersion=0&limit=1',
    'resourceVersion=x',
    'resourceVersion=-1',
    'resourceVersion=99999999999999999',
    'resourceVersionMatch=Exact',
    'resourceVersion=0&resourceVersionMatch=Exact',
    'resourceVersion=0&resourceVersionMatch=NotOlderThan',
    'resourceVersion=0&resourceVersionMatch=x',
    'sendInitialEvents=true',
    'timeoutSeconds=x',
    'timeout=x',
    'watch=false',
    'watch=0',
    'watch=1&timeoutSeconds=1&fieldSelector=metadata.name=c1',
    'watch=yes&timeoutSeconds=1&fieldSelector=metadata.name=c1',
    'watch=1&timeoutSeconds=1&sendInitialEvents=true',
    'watch=1&timeoutSeconds=1&resourceVersion=x',
    'watch=1&timeoutSeconds=1&resourceVersionMatch=NotOlderThan',
    'watch=1&timeoutSeconds=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan',
  ])
    await step(o, 'GET', mine + o);
  const next = textAt((await server.send('GET', mine + 'limit=2')).body, 'metadata', 'continue');
  await step('the second page', 'GET', `${mine}limit=2&continue=${encodeURIComponent(next)}`);
  const as = (k: string, v = 'v1') => `application/json;as=${k};g=meta.k8s.io;v=${v}`;
  for (const accept of [
    as('PartialObjectMetadata'),
    as('PartialObjectMetadataList'),
    as('PartialObjectMetadata', 'v1beta1'),
    as('Nothing'),
    as('Table', 'v2'),
    'text/html',
    'application/cbor',
    'application/*',
    'text/html,*/*;q=0.1',
  ])
    for (const at of [mine, url + '/c1']) await step(`${accept} ${at}`, 'GET', at, undefined, { accept });
};
