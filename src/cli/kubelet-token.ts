/**
 * `skein token create --kubelet`: a bootstrap token, and the commands that join a machine with Kubernetes' own kubelet.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { poll } from '../base/poll.js';
import { rfc3339, type Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import {
  BOOTSTRAP_NAMESPACE,
  bootstrapSecret,
  bootstrapTokenOf,
  CLUSTER_INFO,
  SIGNATURE_PREFIX,
} from '../api/bootstrap-token.js';
import { isAlreadyExists, isForbidden, isNotFound } from '../api/errors.js';
import { API_HOST_NAME, KUBELET_NODES } from '../api/skein/node-kinds.js';
import { CONFIGMAPS, SECRETS } from '../api/resource.js';
import type { Client } from '../client/client.js';
import { parseIp } from '../base/ipv4.js';
import { CliError } from './failure.js';

const ALPHABET = 'abcdefghijklmnopqrstuvwxyz0123456789';
const SETUP_TIMEOUT_MS = 30_000;
const POLL_MS = 100;

interface Deps {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
}

/** Returns shell commands, one a line. */
export async function createKubeletToken(deps: Deps, ttlMs: number): Promise<string> {
  const { client, clock, random } = deps;
  const word = (length: number) => Array.from({ length }, () => ALPHABET[random.int(ALPHABET.length)]).join('');
  const [id, secret] = [word(6), word(16)];
  await client.create(CONFIGMAPS, { metadata: { ...KUBELET_NODES } }).catch((error: unknown) => {
    if (!isAlreadyExists(error)) throw error;
  });
  const { metadata } = await client.create(SECRETS, bootstrapSecret(id, secret, clock.nowMs() + ttlMs));
  const commands = await poll(clock, POLL_MS, SETUP_TIMEOUT_MS, async (isLate) => {
    if (isLate()) return null;
    const [info, network] = [await dataOf(client, CLUSTER_INFO), await dataOf(client, KUBELET_NODES)];
    if (info[SIGNATURE_PREFIX + id] === undefined || network['api-port'] === undefined) return undefined;
    const ca = await dataOf(client, { namespace: CLUSTER_INFO.namespace, name: 'kube-root-ca.crt' });
    return joinCommands(`${id}.${secret}`, ca['ca.crt'] ?? '', network);
  });
  if (commands !== null) return commands;
  await client.delete(SECRETS, metadata.namespace, metadata.name);
  throw new CliError(
    'the cluster did not get ready for kubelets: see skein status, and check that a peer has an address other than loopback',
    1,
  );
}

/** None for a user who may manage tokens but not read Secrets. */
export async function listKubeletTokens(client: Client): Promise<{ id: string; expires: string | undefined }[]> {
  try {
    const { items } = await client.list(SECRETS, { namespace: BOOTSTRAP_NAMESPACE });
    return items
      .flatMap((secret) => bootstrapTokenOf(secret) ?? [])
      .map(({ id, expiresMs }) => ({ id, expires: Number.isFinite(expiresMs) ? rfc3339(expiresMs) : undefined }));
  } catch (error) {
    if (isForbidden(error) || isNotFound(error)) return [];
    throw error;
  }
}

async function dataOf(client: Client, { namespace, name }: { namespace: string; name: string }) {
  try {
    return (await client.get(CONFIGMAPS, namespace, name)).data ?? {};
  } catch (error) {
    if (isNotFound(error)) return {};
    throw error;
  }
}

/**
 * With `manage_etc_hosts`, cloud-init writes the file again from its template at every boot. Without these lines the
 * kubelet could not reach the API to start the pod that puts them back.
 */
export const hostsCommands = (addresses: readonly string[]): string =>
  [
    `printf '%s ${API_HOST_NAME} # skein\\n' ${addresses.join(' ')} >>/etc/hosts\n`,
    "if grep -qs manage_etc_hosts /etc/hosts; then echo 'cloud-init rewrites /etc/hosts: changing its templates too' >&2; ",
    "grep '# skein$' /etc/hosts | tee -a /etc/cloud/templates/hosts.*.tmpl >/dev/null; fi\n",
  ].join('');

function joinCommands(token: string, caPem: string, network: Readonly<Record<string, string>>): string {
  // The output is pasted into a root shell, so only addresses and numbers are taken from the cluster.
  const addresses = (network['api-addresses'] ?? '').split('\n').filter((line) => parseIp(line) !== undefined);
  const key = new X509Certificate(caPem).publicKey.export({ type: 'spki', format: 'der' });
  const hash = createHash('sha256').update(key).digest('hex');
  return [
    hostsCommands(addresses),
    `kubeadm join ${API_HOST_NAME}:${Number(network['api-port'])} --token ${token} --discovery-token-ca-cert-hash sha256:${hash}\n`,
  ].join('');
}
