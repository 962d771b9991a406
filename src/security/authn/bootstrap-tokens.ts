/** Authenticates Kubernetes' bootstrap tokens by their Secrets in kube-system. */
import { timingSafeEqual } from 'node:crypto';
import {
  BOOTSTRAP_NAMESPACE,
  BOOTSTRAPPERS,
  bootstrapSecretName,
  bootstrapTokenOf,
  splitBootstrapToken,
} from '../../api/bootstrap-token.js';
import type { KubeObject } from '../../api/object.js';
import type { Secret } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import type { TokenAuthenticator } from './authenticator.js';

export interface BootstrapTokenDeps {
  readonly clock: Clock;
  readonly get: (group: string, resource: string, namespace: string, name: string) => KubeObject | undefined;
}

export function bootstrapTokenAuthenticator({ clock, get }: BootstrapTokenDeps): TokenAuthenticator {
  return {
    authenticate(text, audiences) {
      const given = audiences === undefined ? splitBootstrapToken(text) : undefined;
      const secret = given && get('', 'secrets', BOOTSTRAP_NAMESPACE, bootstrapSecretName(given.id));
      const token = secret && bootstrapTokenOf(secret as Secret);
      const isValid =
        given !== undefined &&
        token?.authenticates === true &&
        clock.nowMs() <= token.expiresMs &&
        timingSafeEqual(Buffer.from(given.secret), Buffer.from(token.secret));
      if (!isValid) return Promise.resolve(undefined);
      const groups = [...new Set([BOOTSTRAPPERS, ...token.extraGroups])];
      return Promise.resolve({ user: { name: `system:bootstrap:${token.id}`, groups }, audiences: [] });
    },
  };
}
