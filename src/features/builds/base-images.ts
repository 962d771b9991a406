/**
 * Brings the base images of a build to this node as those of its pod would come: with the pod's pull secrets, and from
 * peers, mirrors or the cluster's registry. So a build can read the images that its project may run, and no step ever
 * sees a credential.
 */
import { isNotFound } from '../../api/errors.js';
import { SECRETS } from '../../api/resource.js';
import type { Secret } from '../../api/types/core-v1.js';
import { registryAuths } from '../../node/kubelet/registry-auth.js';
import type { Image } from '../../node/runtime/runtime.js';
import type { BuildDeps, Job } from './job.js';
import { isRefusedPull, loginAdvice, pullSecretPlaces } from '../../api/skein/registry-logins.js';

export class BaseImages {
  private constructor(
    private readonly deps: BuildDeps,
    private readonly job: Job,
    private readonly secrets: readonly Secret[],
  ) {}

  static async of(deps: BuildDeps, job: Job): Promise<BaseImages> {
    const { metadata, spec } = job.pod;
    const secrets: Secret[] = [];
    const names = spec?.imagePullSecrets?.map(({ name }) => name);
    for (const { namespace, name } of pullSecretPlaces(metadata.namespace, names)) {
      try {
        secrets.push(await deps.client.get(SECRETS, namespace, name));
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    }
    return new BaseImages(deps, job, secrets);
  }

  /** A build that is stopped does not wait for the pull, which others may share. */
  async get(reference: string): Promise<Image> {
    const { request, pod, signal, log } = this.job;
    signal.throwIfAborted();
    const ensured = this.deps.images.ensure({
      reference,
      policy: request.pull ? 'Always' : 'IfNotPresent',
      owner: pod.metadata.uid,
      namespace: pod.metadata.namespace,
      auths: registryAuths(this.secrets, reference),
      event: (_type, reason) => (reason === 'Pulling' ? log(`Pulling ${reference}\n`) : undefined),
    });
    const stopped = new Promise<undefined>((resolve) => signal.addEventListener('abort', () => resolve(undefined)));
    const result = await Promise.race([ensured, stopped]);
    if (result?.ok) return result.image;
    const message = result?.message.replace('rpc error: code = Unknown desc = ', '') ?? 'the build was stopped';
    const advice = isRefusedPull(message) ? `. ${loginAdvice(reference, pod.metadata.namespace)}` : '';
    throw new Error(`cannot get ${reference}: ${message}${advice}`);
  }
}
