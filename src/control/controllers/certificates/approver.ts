/**
 * Approves client certificates of kubelets whose requester may have them (upstream's `csrapproving` controller), and
 * serving certificates that name only the node that asks.
 */
import { CertificateRequestError, parseRequest, type ParsedRequest } from '../../../api/certificates/pkcs10.js';
import { KUBELET_CLIENT_SIGNER, KUBELET_SERVING_SIGNER, signerProblem } from '../../../api/certificates/signers.js';
import { isPeerNode } from '../../../api/skein/node-kinds.js';
import { NODES } from '../../../api/resource.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { servingProblem } from './node-claims.js';
import { CERTIFICATE_REQUESTS, conditionOf, isIssued, withCondition, type Request } from './requests.js';
import { isWorkerNode } from '../../../api/workers/nodes.js';

export interface CertificateRequester {
  readonly name: string;
  readonly uid?: string;
  readonly groups: readonly string[];
  readonly extra?: Readonly<Record<string, readonly string[]>>;
}

export interface CertificateApproverOptions {
  /** Whether the user may `create` `certificatesigningrequests/SUBRESOURCE`: the right that approves by itself. */
  mayRequest(user: CertificateRequester, subresource: 'nodeclient' | 'selfnodeclient'): boolean | Promise<boolean>;
  /** Addresses and ranges that no kubelet's certificate may name; without it no serving certificate is approved. */
  readonly reservedAddresses?: () => readonly string[];
}

/** Permissions may be granted after the request, so it is checked again after this many milliseconds. */
const AGAIN_MS = 60_000;
const NODE_USER = 'system:node:';

/** `problem` is reported in an Event, since the requester's permissions alone would have been enough. */
type Decision = { readonly approval: string } | { readonly approval?: undefined; readonly problem?: string };

export function certificateApproverController(deps: SharedDeps, options: CertificateApproverOptions): Controller {
  const requests = deps.informers.of(CERTIFICATE_REQUESTS);
  const nodes = deps.informers.of(NODES);
  const controller = new Controller(deps, { name: 'csrapproving', waitFor: [requests, nodes], reconcile });
  requests.addHandler({ onUpsert: ({ metadata }) => controller.queue.add(metadata.name) });
  // A kubelet asks for its serving certificate as soon as it knows its addresses, which may be before its Node shows
  // them.
  nodes.addHandler({
    onUpsert: ({ metadata }) => {
      for (const request of requests.list()) {
        if (request.spec.username === `${NODE_USER}${metadata.name}` && isPending(request))
          controller.queue.add(request.metadata.name);
      }
    },
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const request = requests.get('', name);
    const parsed = request && isPending(request) ? kubeletRequestOf(request) : undefined;
    if (!request || !parsed) return;
    const decide = request.spec.signerName === KUBELET_CLIENT_SIGNER ? decideClient : decideServing;
    const decision = await decide(requesterOf(request), parsed);
    if (decision.approval === undefined) {
      if (decision.problem) deps.events('csrapproving').event(request, 'Warning', 'NotApproved', decision.problem);
      return { requeueAfterMs: AGAIN_MS };
    }
    const approved = withCondition(request, 'Approved', 'AutoApproved', decision.approval);
    await deps.client.update(CERTIFICATE_REQUESTS, approved, { subresource: 'approval' });
  }

  async function decideClient(user: CertificateRequester, { commonName }: ParsedRequest): Promise<Decision> {
    const self = commonName === user.name && (await options.mayRequest(user, 'selfnodeclient'));
    if (!self && !(await options.mayRequest(user, 'nodeclient'))) return {};
    const node = commonName.slice(NODE_USER.length);
    const present = nodes.get('', node);
    if (isPeerNode(present)) return { problem: `the node ${node} is a peer, which has its own certificate` };
    if (isWorkerNode(present)) return { problem: `the node ${node} is a worker, which has its own certificate` };
    // The certificate would open the Secrets of that node's pods, also while it is down.
    if (!self && present)
      return { problem: `the node ${node} exists: delete it, or approve this request if it is from that machine` };
    return { approval: `Auto approving ${self ? 'self ' : ''}kubelet client certificate after SubjectAccessReview.` };
  }

  async function decideServing(user: CertificateRequester, parsed: ParsedRequest): Promise<Decision> {
    const reserved = options.reservedAddresses?.();
    if (!reserved || parsed.commonName !== user.name || !(await options.mayRequest(user, 'selfnodeclient'))) return {};
    const problem = servingProblem(user.name.slice(NODE_USER.length), parsed, { nodes: nodes.list(), reserved });
    if (problem !== undefined) return { problem };
    return { approval: "Auto approving kubelet serving certificate for the node's own name and addresses." };
  }
  return controller;
}

const isPending = (request: Request) =>
  !isIssued(request) && !conditionOf(request, 'Approved') && !conditionOf(request, 'Denied');

function requesterOf({ spec: { username = '', uid, groups = [], extra } }: Request): CertificateRequester {
  return { name: username, groups, ...(uid === undefined ? {} : { uid }), ...(extra ? { extra } : {}) };
}

/** Undefined unless it is a well-formed request for a kubelet's client or serving certificate. */
function kubeletRequestOf({ spec }: Request): ParsedRequest | undefined {
  if (spec.signerName !== KUBELET_CLIENT_SIGNER && spec.signerName !== KUBELET_SERVING_SIGNER) return undefined;
  try {
    const parsed = parseRequest(spec.request);
    return signerProblem(spec.signerName, parsed, spec.usages ?? []) === undefined ? parsed : undefined;
  } catch (error) {
    if (error instanceof CertificateRequestError) return undefined;
    throw error;
  }
}
