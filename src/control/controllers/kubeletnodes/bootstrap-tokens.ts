/**
 * Signs `cluster-info` for each bootstrap token, and deletes expired tokens (upstream's `bootstrapsigner` and
 * `tokencleaner`).
 */
import { createHmac } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import {
  BOOTSTRAP_NAMESPACE,
  bootstrapSecretName,
  bootstrapTokenOf,
  CLUSTER_INFO,
  SIGNATURE_PREFIX,
  type BootstrapToken,
} from '../../../api/bootstrap-token.js';
import { isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { CONFIGMAPS, SECRETS } from '../../../api/resource.js';
import type { Secret } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';

const KEY = 'tokens';
const MAX_WAIT_MS = 3_600_000;

/**
 * A JWS with a detached payload (RFC 7515, appendix F). kubeadm compares the text, so the order of the header's fields
 * matters.
 */
function signature(content: string, { id, secret }: BootstrapToken): string {
  const encode = (text: string) => Buffer.from(text).toString('base64url');
  const header = encode(JSON.stringify({ alg: 'HS256', kid: id }));
  return `${header}..${createHmac('sha256', secret)
    .update(`${header}.${encode(content)}`)
    .digest('base64url')}`;
}

export function bootstrapTokensController(deps: SharedDeps): Controller {
  const { client, clock } = deps;
  const secrets = deps.informers.of(SECRETS);
  const maps = deps.informers.of(CONFIGMAPS);
  const controller = new Controller(deps, { name: 'bootstrap-tokens', waitFor: [secrets, maps], reconcile });
  const onSecret = ({ metadata: { namespace, name } }: Stored<Secret>) => {
    if (namespace === BOOTSTRAP_NAMESPACE && name.startsWith(bootstrapSecretName(''))) controller.queue.add(KEY);
  };
  secrets.addHandler({ onUpsert: onSecret, onDelete: onSecret });
  maps.addHandler({
    onUpsert: ({ metadata: { namespace, name } }) => {
      if (namespace === CLUSTER_INFO.namespace && name === CLUSTER_INFO.name) controller.queue.add(KEY);
    },
  });

  async function reconcile(): Promise<ReconcileResult | void> {
    const nowMs = clock.nowMs();
    const valid: BootstrapToken[] = [];
    for (const secret of secrets.list(BOOTSTRAP_NAMESPACE)) {
      const token = bootstrapTokenOf(secret);
      if (token && token.expiresMs > nowMs) valid.push(token);
      else if (token) await remove(secret);
    }
    await sign(valid.filter(({ signs }) => signs));
    if (valid.length === 0) return;
    return { requeueAfterMs: valid.reduce((wait, { expiresMs }) => Math.min(wait, expiresMs - nowMs), MAX_WAIT_MS) };
  }

  async function remove({ metadata: { name, uid } }: Stored<Secret>): Promise<void> {
    try {
      await client.delete(SECRETS, BOOTSTRAP_NAMESPACE, name, { preconditions: { uid } });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  async function sign(tokens: readonly BootstrapToken[]): Promise<void> {
    const info = maps.get(CLUSTER_INFO.namespace, CLUSTER_INFO.name);
    const kubeconfig = info?.data?.['kubeconfig'];
    if (!info || kubeconfig === undefined) return;
    const data = Object.fromEntries([
      ...Object.entries(info.data ?? {}).filter(([key]) => !key.startsWith(SIGNATURE_PREFIX)),
      ...tokens.map((token) => [SIGNATURE_PREFIX + token.id, signature(kubeconfig, token)] as const),
    ]);
    if (!isDeepStrictEqual(data, info.data)) await client.update(CONFIGMAPS, { ...info, data });
  }
  return controller;
}
