/** Lets `up` end with the outcome of the certificates that it has asked for. */
import { X509Certificate } from 'node:crypto';
import { asksForCertificates, ISSUER } from '../../api/gateway/certificate-requests.js';
import { ingressUsers } from '../../api/gateway/tls-users.js';
import { missingSummary } from '../../api/problems/missing-certificates.js';
import { INGRESSES } from '../../api/resource.js';
import type { Secret } from '../../api/types/core-v1.js';
import type { Ingress } from '../../api/types/networking-v1.js';
import { poll } from '../../base/poll.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { readProblems } from '../problems.js';
import type { DeployedProject } from './operations/deployed.js';

const WAIT_MS = 15_000;
const POLL_MS = 500;

function has(secret: Secret | undefined, host: string): boolean {
  if (!secret?.metadata.annotations?.[ISSUER]) return secret !== undefined;
  const certificate = new X509Certificate(Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64'));
  return certificate.checkHost(host) !== undefined;
}

/** The names that have neither a certificate nor a problem that says why. */
async function pendingHosts({ client, http }: DeployedProject): Promise<string[]> {
  const ingresses = ((await client.objects([INGRESSES])) as Ingress[]).filter(asksForCertificates);
  const lists = await Promise.all(
    ingresses.flatMap(ingressUsers).map(async ({ secretName = '', hosts }) => {
      const secret = await client.find({ kind: 'Secret', metadata: { name: secretName } });
      return hosts.filter((host) => host.includes('.') && !host.startsWith('*') && !has(secret, host));
    }),
  );
  const problems = lists.flat().length > 0 ? await readProblems(http, client.namespace) : undefined;
  return lists.flat().filter((host) => problems?.items.every(({ summary }) => summary !== missingSummary(host)));
}

/** It never fails the deployment. */
export async function awaitCertificates(project: DeployedProject, { clock, stdout }: CliContext): Promise<void> {
  let isSaid = false;
  await poll(clock, POLL_MS, WAIT_MS, async (isLate) => {
    const hosts = printable((await pendingHosts(project).catch(() => [])).join(', '));
    if (hosts === '') return true;
    if (!isSaid) stdout.write(`Waiting for the certificate of ${hosts}.\n`);
    isSaid = true;
    if (!isLate()) return undefined;
    stdout.write(`${hosts}: self-signed until the certificate comes; skein status says why if it does not.\n`);
    return true;
  });
}
