/** Signs approved certificate requests of the cluster's own signers (upstream's `csrsigning` controllers). */
import { errorText } from '../../../base/log.js';
import { parseRequest, requestPem, type ParsedRequest } from '../../../api/certificates/pkcs10.js';
import { grantedNames, isOwnSigner, signerProblem } from '../../../api/certificates/signers.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { CERTIFICATE_REQUESTS, conditionOf, isIssued, withCondition, type Request } from './requests.js';

export interface CertificateSignerOptions {
  /**
   * Signs the request's key for these names with the cluster's authority. Life in milliseconds; the authority may
   * shorten it. Rejects when the request's own signature is wrong.
   */
  signCertificate(
    csrPem: string,
    order: { readonly names: ParsedRequest; readonly usages: readonly string[]; readonly lifeMs: number },
  ): Promise<string>;
  /** Longest life of a certificate in milliseconds; a year by default. */
  readonly maxCertificateMs?: number;
}

const YEAR_MS = 365 * 24 * 3_600_000;
const MIN_SECONDS = 600;

export function certificateSignerController(deps: SharedDeps, options: CertificateSignerOptions): Controller {
  const { client } = deps;
  const requests = deps.informers.of(CERTIFICATE_REQUESTS);
  const controller = new Controller(deps, { name: 'csrsigning', waitFor: [requests], reconcile });
  requests.addHandler({ onUpsert: ({ metadata }) => controller.queue.add(metadata.name) });

  async function reconcile(name: string): Promise<void> {
    const request = requests.get('', name);
    if (!request || !isOwnSigner(request.spec.signerName) || isIssued(request)) return;
    if (!conditionOf(request, 'Approved') || conditionOf(request, 'Denied') || conditionOf(request, 'Failed')) return;
    const answer = await sign(request);
    const next =
      'problem' in answer
        ? withCondition(request, 'Failed', 'SignerValidationFailure', answer.problem)
        : { ...request, status: { ...request.status, certificate: Buffer.from(answer.pem).toString('base64') } };
    await client.updateStatus(CERTIFICATE_REQUESTS, next);
  }

  async function sign({ spec }: Request): Promise<{ readonly pem: string } | { readonly problem: string }> {
    const usages = spec.usages ?? [];
    const wanted = Math.max(spec.expirationSeconds ?? Infinity, MIN_SECONDS) * 1000;
    const lifeMs = Math.min(wanted, options.maxCertificateMs ?? YEAR_MS);
    try {
      const parsed = parseRequest(spec.request);
      const problem = signerProblem(spec.signerName, parsed, usages);
      if (problem !== undefined) return { problem };
      const names = grantedNames(spec.signerName, parsed);
      return { pem: await options.signCertificate(requestPem(spec.request), { names, usages, lifeMs }) };
    } catch (error) {
      // Signing makes no remote call, so a request that cannot be signed now never can be.
      return { problem: errorText(error) };
    }
  }

  return controller;
}
