/**
 * Controls access to a worker's kubelet port. The worker verifies certificates itself, and delegates tokens and
 * authorization to its peer, as a kubelet does.
 */
import { unauthorized } from '../../../api/errors.js';
import type { TokenReview } from '../../../api/types/authentication-v1.js';
import type { SubjectAccessReview } from '../../../api/types/authorization-v1.js';
import type { Client } from '../../../client/client.js';
import { Authenticator } from '../../../security/authn/authenticator.js';
import { ALLOW, NO_OPINION } from '../../../security/authz/authorizer.js';
import type { KubeletAccess } from '../../../security/authz/kubelet-access.js';

const review = (group: string, resource: string, kind: string) => ({
  group,
  version: 'v1',
  resource,
  kind,
  namespaced: false,
});
const TOKEN_REVIEWS = review('authentication.k8s.io', 'tokenreviews', 'TokenReview');
const ACCESS_REVIEWS = review('authorization.k8s.io', 'subjectaccessreviews', 'SubjectAccessReview');

export function delegatedAccess(client: Client): KubeletAccess {
  async function authenticate(token: string) {
    const { status } = await client.create<TokenReview>(TOKEN_REVIEWS, { metadata: {}, spec: { token } });
    const { username: name, groups = [], uid, extra } = status?.user ?? {};
    if (!status?.authenticated || name === undefined) throw unauthorized();
    return { user: { name, groups, ...(uid ? { uid } : {}), ...(extra ? { extra } : {}) }, audiences: [] };
  }
  return {
    authenticator: new Authenticator([{ authenticate }]),
    authorizer: {
      async authorize({ user, verb, group, version, resource, subresource, name }) {
        const resourceAttributes = { verb, group, version, resource, subresource, name };
        const spec = { user: user.name, groups: [...user.groups], resourceAttributes };
        const { status } = await client.create<SubjectAccessReview>(ACCESS_REVIEWS, { metadata: {}, spec });
        return status?.allowed ? ALLOW : NO_OPINION;
      },
    },
  };
}
