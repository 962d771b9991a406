/** A scenario is a sequence of requests that build on each other. */
import { json, merge, textAt, type Doc } from '../documents.js';
import { labels } from '../seeds/parts.js';
import { until, type Answer, type Headers, type Server } from '../server.js';

/** Sends a request whose answer is compared, except at the paths that `ignore` matches. */
export type Step = (
  label: string,
  method: string,
  url: string,
  body?: unknown,
  headers?: Headers,
  ignore?: RegExp,
) => Promise<Answer>;

export type Scenario = (server: Server, step: Step) => Promise<void>;

export const contentType = (t: string) => ({ 'content-type': t });
export const JSONP = contentType('application/json-patch+json');
export const MERGE = contentType('application/merge-patch+json');
export const SMP = contentType('application/strategic-merge-patch+json');
export const APPLY = contentType('application/apply-patch+yaml');
export const core = (ns: string, r: string) => `/api/v1/namespaces/${ns}/${r}`;
export const apps = (ns: string, r: string) => `/apis/apps/v1/namespaces/${ns}/${r}`;
export const CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
export const cm = (name: string, rest?: Doc) =>
  merge({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } }, rest ?? {});
// A PodTemplate has all the lists of a pod, and no controller.
export const rich = {
  apiVersion: 'v1',
  kind: 'PodTemplate',
  metadata: { name: 't', labels, finalizers: ['example.com/a', 'example.com/b'] },
  template: {
    spec: {
      volumes: [{ name: 'v', emptyDir: {} }],
      tolerations: [{ key: 'k', operator: 'Exists' }],
      containers: [
        {
          name: 'c',
          image: 'i:1',
          args: ['1', '2'],
          env: [
            { name: 'A', value: '1' },
            { name: 'B', value: '2' },
          ],
          ports: [
            { containerPort: 53, protocol: 'TCP' },
            { containerPort: 53, protocol: 'UDP' },
          ],
        },
        { name: 'd', image: 'i:1' },
      ],
    },
  },
};
export const inSpec = (s: Doc) => ({ template: { spec: s } });
export const inC = (c: Doc) => inSpec({ containers: [{ name: 'c', ...c }] });
export const object = (properties: Doc, rest?: Doc) => ({ type: 'object', properties, ...rest });
export const string = { type: 'string' };
export const integer = { type: 'integer' };

/** Returns the URL of the new resource. */
export async function define(server: Server, definition: Doc): Promise<string> {
  const url = `/apis/example.com/v1/namespaces/diff/${textAt(definition, 'spec', 'names', 'plural')}`;
  const { code, body } = await server.send('POST', CRDS, definition);
  if (code !== 201) throw new Error(`the definition was refused: ${json(body)}`);
  await until(url, async () => (await server.send('GET', url)).code === 200);
  return url;
}
