/** Warnings about images that an imported project's data depends on. */
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import type { KnownImage } from '../../../compose/translate/options.js';
import type { Translation } from '../../../compose/translate/translate.js';
import { isOneOff, projectOf, serviceNameOf, type Docker, type DockerContainer } from './docker.js';

/** Images that were built or loaded here, and that `up` does not build. */
export async function localImageWarnings(docker: Docker, { services, builds }: Translation, namespace: string) {
  const wishes = services
    .flatMap(({ images }) => images)
    .filter((one) => builds.every(({ service }) => service !== one.service));
  const warnings: string[] = [];
  for (const reference of new Set(wishes.map((wish) => wish.reference))) {
    if (reference.startsWith(`${CLUSTER_REGISTRY}/`) || (await docker.digestsOf(reference))?.length !== 0) continue;
    warnings.push(
      `the image ${reference} is from no registry. If the cluster lacks it, give its service a build section, ` +
        `or run skein image push ${reference} -n ${namespace} and use the name that this prints`,
    );
  }
  return warnings;
}

/** A tag such as `latest` may have moved to a release that cannot read the files, or converts them. */
export async function movedTagWarnings(
  docker: Docker,
  project: string,
  containers: readonly DockerContainer[],
  known: ReadonlyMap<string, KnownImage>,
): Promise<string[]> {
  const warnings: string[] = [];
  for (const [service, { reference, id }] of known) {
    const container = containers.find(
      (one) => projectOf(one.Config.Labels) === project && serviceNameOf(one) === service && !isOneOff(one),
    );
    const [name, digest] = id.split('@');
    if (!container || digest === undefined || reference.startsWith(`${CLUSTER_REGISTRY}/`)) continue;
    const digests = (await docker.digestsOf(container.Image)) ?? [];
    if (digests.length === 0 || digests.includes(digest)) continue;
    warnings.push(
      `${service} gets another ${reference} than the one that wrote its data; to keep that one, set image: ${name}@${digests[0]}`,
    );
  }
  return warnings;
}
