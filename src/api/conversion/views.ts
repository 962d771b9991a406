/** Which built-in resources are views of others, by `group/version/resource`. */
import { EVENTS } from '../resource.js';
import { autoscalerFromV1, autoscalerToV1 } from './autoscaling.js';
import { eventFromCore, eventToCore } from './events.js';
import type { KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';

const AUTOSCALERS = Object.freeze({
  group: 'autoscaling',
  version: 'v2',
  resource: 'horizontalpodautoscalers',
  kind: 'HorizontalPodAutoscaler',
  namespaced: true,
});

export const BUILT_IN_VIEWS: Readonly<Record<string, Conversion>> = {
  'autoscaling/v1/horizontalpodautoscalers': {
    storage: AUTOSCALERS,
    toStorage: autoscalerFromV1,
    fromStorage: autoscalerToV1,
  },
  'events.k8s.io/v1/events': { storage: EVENTS, toStorage: eventToCore, fromStorage: eventFromCore },
};

/** Pure and total: whatever is stored can be shown. Neither function changes its argument. */
export interface Conversion {
  readonly storage: ResourceRef;
  toStorage(object: KubeObject): KubeObject;
  fromStorage(stored: KubeObject): KubeObject;
}
