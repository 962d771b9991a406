/** Turns a pod's name for an image of the cluster's registry into what the runtime pulls. */
import { RegistryError } from '../../../api/registry/errors.js';
import { CLUSTER_REGISTRY, mayUseImagesOf, parseClusterImage, SHARED_NAMESPACE } from '../../../api/registry/names.js';
import type { LocatedImage } from '../../../node/images/cluster-images.js';
import type { LoopbackRegistry } from './loopback.js';
import type { RegistryReader } from './reader.js';

export async function locateImage(
  reader: RegistryReader,
  loopback: Pick<LoopbackRegistry, 'address' | 'credentials'>,
  image: string,
  podNamespace: string,
): Promise<LocatedImage> {
  const { repository, reference = '' } = parseClusterImage(image) ?? {};
  if (!repository)
    throw new RegistryError('NAME_INVALID', `an image of this registry is named ${CLUSTER_REGISTRY}/NAMESPACE/NAME`);
  if (!mayUseImagesOf(podNamespace, repository.namespace))
    throw new RegistryError('DENIED', `a pod may use only the images of its own namespace and of ${SHARED_NAMESPACE}`);
  const name = `${repository.path}@${(await reader.manifest(repository, reference)).digest}`;
  return {
    reference: `${await loopback.address()}/${name}`,
    publicReference: `${CLUSTER_REGISTRY}/${name}`,
    credentials: loopback.credentials,
  };
}
