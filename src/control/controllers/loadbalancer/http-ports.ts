/** Ports of the nodes at which Ingresses and Gateways are served. Pure. */
import type { Stored } from '../../../api/object.js';
import { GATEWAY_CONTROLLER } from '../../../api/gateway/attachment.js';
import { isServed } from '../../../api/skein/ingress-class.js';
import type { Gateway, GatewayClass } from '../../../api/types/gateway-v1.js';
import type { Ingress, IngressClass } from '../../../api/types/networking-v1.js';

export interface HttpObjects {
  readonly ingresses: readonly Ingress[];
  readonly classes: readonly IngressClass[];
  readonly gateways: readonly Stored<Gateway>[];
  readonly gatewayClasses: readonly GatewayClass[];
}

export function httpPorts(objects: HttpObjects, ofIngresses: readonly number[]): ReadonlySet<number> {
  const own = new Set(
    objects.gatewayClasses
      .filter(({ spec }) => spec.controllerName === GATEWAY_CONTROLLER)
      .map(({ metadata }) => metadata.name),
  );
  const listeners = objects.gateways
    .filter(({ spec }) => own.has(spec.gatewayClassName))
    .flatMap(({ spec }) => spec.listeners.map(({ port }) => port));
  const any = objects.ingresses.some((ingress) => isServed(ingress, objects.classes));
  return new Set([...listeners, ...(any ? ofIngresses : [])]);
}
