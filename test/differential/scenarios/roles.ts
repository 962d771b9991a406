/** What the default roles allow and to whom they are bound. */
import { listAt, textAt } from '../documents.js';
import { rbac } from '../seeds/parts.js';
import type { Scenario } from './scenario.js';

export const roles: Scenario = async (server, step) => {
  for (const resource of ['clusterroles', 'clusterrolebindings', 'roles', 'rolebindings']) {
    const { body } = await server.send('GET', `/apis/${rbac}/v1/${resource}`);
    for (const item of listAt(body, 'items')) {
      const [namespace, name] = [textAt(item, 'metadata', 'namespace'), textAt(item, 'metadata', 'name')];
      const url = `/apis/${rbac}/v1/${namespace && `namespaces/${namespace}/`}${resource}/${name}`;
      await step(`${resource} ${namespace}/${name}`, 'GET', url, undefined, undefined, /managedFields/);
    }
  }
};
