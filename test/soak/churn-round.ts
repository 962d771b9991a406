/** One round of churn: a namespace and a custom kind with new names are created, used as a test suite would, and deleted. */
import type { Api } from '../e2e/harness/api.js';
import { eventually } from '../support/eventually.js';

const WAIT_MS = 120_000;
const DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
const PODS = 4;

function definitionOf(group: string, round: number) {
  const size = { type: 'integer', 'x-kubernetes-validations': [{ rule: `self <= ${round + 100}` }] };
  const properties = { size, label: { type: 'string', pattern: `^r${round}-[a-z]+$` } };
  const openAPIV3Schema = { type: 'object', properties: { spec: { type: 'object', properties } } };
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
  const names = { plural: 'widgets', singular: 'widget', kind: 'Widget' };
  return { metadata: { name: `widgets.${group}` }, spec: { group, scope: 'Namespaced', names, versions } };
}

function deploymentOf(name: string) {
  const labels = { app: name };
  const volumeMounts = [{ name: 'settings', mountPath: '/settings' }];
  const containers = [{ name, image: `example/${name}`, envFrom: [{ secretRef: { name } }], volumeMounts }];
  const spec = { containers, volumes: [{ name: 'settings', configMap: { name } }], terminationGracePeriodSeconds: 1 };
  const template = { metadata: { labels }, spec };
  return { metadata: { name }, spec: { replicas: PODS, selector: { matchLabels: labels }, template } };
}

async function usePods(api: Api, name: string): Promise<void> {
  const core = `/api/v1/namespaces/${name}`;
  const deployments = `/apis/apps/v1/namespaces/${name}/deployments`;
  await api.call('POST', `${core}/configmaps`, { metadata: { name }, data: { text: name.repeat(300) } });
  await api.call('POST', `${core}/secrets`, { metadata: { name }, stringData: { KEY: name } });
  await api.call('POST', `${core}/services`, {
    metadata: { name },
    spec: { selector: { app: name }, ports: [{ port: 80 }] },
  });
  await api.call('POST', deployments, deploymentOf(name));
  await eventually(`the pods of ${name} to be ready`, WAIT_MS, async () => {
    return (await api.get(`${deployments}/${name}`)).status?.readyReplicas === PODS;
  });
  await api.call('POST', `${core}/serviceaccounts/default/token`, { spec: {} });
  await api.patch(`${core}/configmaps/${name}`, { data: { text: 'changed' } });
}

async function useCustomKind(api: Api, name: string, group: string, round: number): Promise<void> {
  const widgets = `/apis/${group}/v1/namespaces/${name}/widgets`;
  await api.call('POST', DEFINITIONS, definitionOf(group, round));
  await eventually(`${group} to be served`, WAIT_MS, () => api.get(widgets));
  const watching = new AbortController();
  const watch = api.stream(`${widgets}?watch=true`, { signal: watching.signal, silenceMs: WAIT_MS }, () => undefined);
  try {
    for (let size = 0; size < 5; size += 1) {
      const spec = { size, label: `r${round}-widget` };
      await api.call('POST', widgets, {
        apiVersion: `${group}/v1`,
        kind: 'Widget',
        metadata: { name: `w${size}` },
        spec,
      });
    }
    // kubectl reads these before it applies a manifest. The last is large, and only some clients ask for it.
    await api.get('/apis');
    await api.get(`/openapi/v3/apis/${group}/v1`);
    if (round % 20 === 0) await api.get('/openapi/v2');
  } finally {
    watching.abort();
    await watch;
  }
}

export async function churnRound(api: Api, round: number): Promise<void> {
  const name = `churn-${round}`;
  const group = `${name}.example.com`;
  await api.call('POST', '/api/v1/namespaces', { metadata: { name } });
  await usePods(api, name);
  await useCustomKind(api, name, group, round);
  const paths = [`/api/v1/namespaces/${name}`, `${DEFINITIONS}/widgets.${group}`];
  for (const path of paths) await api.call('DELETE', path);
  for (const path of paths) {
    await eventually(`${path} to be gone`, WAIT_MS, async () => (await api.send('GET', path)).status === 404);
  }
}
