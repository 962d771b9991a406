/** The manifests in test/fixtures/api, each of which skein once answered wrongly. */
import { readdirSync, readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { textAt, type Doc } from '../documents.js';
import { collectionOf, NAMESPACE, remove, until } from '../server.js';
import { contentType, MERGE, type Scenario } from './scenario.js';

const FOLDER = new URL('../../fixtures/api/', import.meta.url);

export const examples: Scenario = async (server, step) => {
  const created: string[] = [];
  for (const file of readdirSync(FOLDER).sort()) {
    const text = readFileSync(new URL(file, FOLDER), 'utf8');
    const object = parse(text) as Doc;
    const url = (await collectionOf(server, object, NAMESPACE))?.url ?? '';
    const { code } = await step(file, 'POST', url, text, contentType('application/yaml'));
    if (code === 201) created.push(`${url}/${textAt(object, 'metadata', 'name')}`);
  }
  const keep = `/api/v1/namespaces/${NAMESPACE}/services/keep`;
  await step('node ports stay', 'PATCH', keep, { spec: { allocateLoadBalancerNodePorts: false } }, MERGE);
  const pools = `/apis/example.com/v1/namespaces/${NAMESPACE}/pools`;
  await until(pools, async () => (await server.send('GET', pools)).code === 200);
  await server.send('POST', pools, { apiVersion: 'example.com/v1', kind: 'Pool', metadata: { name: 'p' }, spec: {} });
  await step('scale without replicas', 'PATCH', `${pools}/p/scale`, { spec: { replicas: 2 } }, MERGE);
  for (const url of [`${pools}/p`, ...created]) await remove(server, url);
};
