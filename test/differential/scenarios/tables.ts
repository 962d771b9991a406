/** The table of each kind, as `kubectl get` prints it. */
import { json, textAt, changed } from '../documents.js';
import { SEEDS } from '../seeds/all.js';
import { collectionOf, createNamespace, remove } from '../server.js';
import { type Scenario } from './scenario.js';

export const tables: Scenario = async (server, step) => {
  await createNamespace(server, 'tables');
  for (const seed of SEEDS.filter(({ id }) =>
    /\/(minimal|events|v1|rich|indexed|Resource|External|balancer)$/.test(id),
  )) {
    const collection = await collectionOf(server, seed.object, 'tables');
    if (!collection?.isStored || seed.id.startsWith('APIService/')) continue;
    const name = textAt(seed.object, 'metadata', 'name').replace(/^x$/, 'shown');
    const body = json(changed(seed.object, ['metadata', 'name'], name)).replaceAll('"diff"', '"tables"');
    await server.send('POST', collection.url, body);
    const accept = 'application/json;as=Table;g=meta.k8s.io;v=v1';
    // A controller of kube-apiserver writes the status of a FlowSchema.
    const ignore = seed.id.startsWith('FlowSchema/') ? /cells/ : undefined;
    await step(seed.id, 'GET', `${collection.url}/${name}?includeObject=None`, undefined, { accept }, ignore);
    await remove(server, `${collection.url}/${name}`);
  }
};
