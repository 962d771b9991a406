/**
 * Pure: the ResourceClaim that represents those of a pod's extended resources that a DeviceClass provides (KEP-5004).
 */
import type { Stored } from '../../../api/object.js';
import { EXTENDED_CLAIM_ANNOTATION } from '../../../api/devices/claims.js';
import type { ContainerExtendedResourceRequest, Pod } from '../../../api/types/core-v1.js';
import type { DeviceRequest, ResourceClaim } from '../../../api/types/resource-v1.js';
import { quantityValue } from '../resources.js';

export interface ExtendedClaim {
  /** The claim, which is not created yet. */
  readonly claim: ResourceClaim;
  readonly requestMappings: ContainerExtendedResourceRequest[];
}

/**
 * `classes` has the name of a class for each resource. An init container gets the devices of the containers after it.
 */
export function extendedClaimOf(pod: Stored<Pod>, classes: ReadonlyMap<string, string>): ExtendedClaim {
  const { initContainers = [], containers = [] } = pod.spec ?? {};
  const all = [...initContainers, ...containers];
  const requests: DeviceRequest[] = [];
  const requestMappings: ContainerExtendedResourceRequest[] = [];
  [...classes].forEach(([resourceName, deviceClassName], resourceIndex) => {
    const later: { name: string; count: number }[] = [];
    for (const [index, container] of [...all.entries()].reverse()) {
      let missing = quantityValue(container.resources?.requests?.[resourceName]);
      const give = ({ name, count }: (typeof later)[number]) => {
        requestMappings.push({ containerName: container.name, resourceName, requestName: name });
        missing -= count;
      };
      const endsFirst = index < initContainers.length && container.restartPolicy !== 'Always';
      for (const request of endsFirst ? later : []) if (missing > 0) give(request);
      if (missing <= 0) continue;
      const own = { name: `container-${index}-request-${resourceIndex}`, count: missing };
      requests.unshift({
        name: own.name,
        exactly: { deviceClassName, allocationMode: 'ExactCount', count: own.count },
      });
      later.push(own);
      give(own);
    }
  });
  const { namespace, name, uid } = pod.metadata;
  const metadata = {
    namespace,
    generateName: `${name.slice(0, 200).replace(/\.$/, '')}-extended-resources-`,
    annotations: { [EXTENDED_CLAIM_ANNOTATION]: 'true' },
    ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name, uid, controller: true }],
  };
  const claim = { apiVersion: 'resource.k8s.io/v1', kind: 'ResourceClaim', metadata, spec: { devices: { requests } } };
  return { claim, requestMappings };
}
