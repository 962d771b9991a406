/**
 * Logs, exec, attach, port-forward and proxying: found out here which kubelet, pod or service is meant, then forwarded.
 */
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { ApiError, badRequest, methodNotAllowed, notFound } from '../../../api/errors.js';
import { abortReason, type Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import { traceHeaders } from '../../../base/tracing.js';
import type { Node, Pod, Service } from '../../../api/types/core-v1.js';
import { NODES, PODS, SERVICES } from '../../../api/resource.js';
import type { ObjectStore } from '../../../store/object-store.js';
import type { ResourcePath } from '../http/request-info.js';
import type { ObjectReads } from '../reads/object-reads.js';
import { connectionText } from './connection-text.js';
import { dialWithin } from '../../../base/dial-timeout.js';
import { forwardedHeaders, forwardExchange, tunnelExchange } from './forwarding.js';
import { checkLogOptions } from './log-options.js';
import {
  forwardedFor,
  isPort,
  missingSlash,
  openWeb,
  pageSource,
  podTarget,
  proxiedName,
  serviceTarget,
  showBelow,
  type ProxiedName,
  type DialOptions,
} from './web-proxy.js';
import type { ApiRequest, ApiResponse } from '../http/messages.js';
import { internalIps } from '../../../api/cloud-nodes.js';

/** Opens HTTPS requests to kubelets with this peer's client certificate. The caller sends and ends them. */
export interface NodeDialer {
  /**
   * Only a `pooled` request may reuse a connection. If the node has stopped responding, a request on such a connection
   * would wait until the kernel times out, so it needs its own deadline.
   */
  request(options: DialOptions & { readonly node: string; readonly pooled: boolean }): ClientRequest;
}

export interface NodeProxyDeps {
  readonly store: ObjectStore;
  readonly reads: ObjectReads;
  readonly clock: Clock;
  readonly random: Random;
  readonly dialer: NodeDialer;
  /** Where nodes of other sites are reached; without it, every node at its InternalIP. */
  readonly addresses?: {
    serverHost(node: string, internalIp: string): string;
    endpointHost(node: string, address: string): string;
  };
}

interface Destination {
  readonly host: string;
  readonly port: number;
  readonly path: string;
  readonly open: (options: DialOptions) => ClientRequest;
  /** Set when the destination is the kubelet of this node. */
  readonly node?: string;
}

const KUBELET_PORT = 10250;
/** The timeout for connecting to a kubelet, TLS included. */
const KUBELET_DIAL_MS = 15_000;

export class NodeProxy {
  constructor(private readonly deps: NodeProxyDeps) {}

  /** Forwards a plain request and its answer, streaming both. */
  async forward(request: ApiRequest, response: ApiResponse, path: ResourcePath, url: URL): Promise<void> {
    if (path.subresource === 'proxy') {
      await this.forwardPage(request, response, path, url);
      return;
    }
    const isLog = path.resource === 'pods' && path.subresource === 'log';
    if (isLog) checkLogOptions(path.name, url.searchParams);
    if (isLog && !(await this.hasHost(path, url))) {
      // There is no log output yet, which is not an error.
      response.writeHead(204).end('');
      return;
    }
    const { open, node, ...target } = await this.resolve(path, url);
    // The kubelet reads no body here, and its connections carry this peer's certificate and other users' requests.
    const { 'content-length': _length, 'transfer-encoding': _encoding, ...headers } = forwardedHeaders(request, false);
    await forwardExchange(request, response, {
      body: Buffer.alloc(0),
      open: () => open({ ...target, method: request.method ?? 'GET', headers }),
      failure: (error) => dialFailure(target, node, error),
      refusal: (answer) => (isLog && (answer.statusCode ?? 502) > 206 ? refusalOf(answer) : undefined),
    });
  }

  private async forwardPage(request: ApiRequest, response: ApiResponse, path: ResourcePath, url: URL): Promise<void> {
    const { open, node, ...target } = await this.resolve(path, url);
    const elsewhere = missingSlash(request, path.rest, url);
    if (elsewhere !== undefined) {
      response.writeHead(301, { Location: elsewhere, 'Content-Length': 0 }).end('');
      return;
    }
    const source = pageSource(request, url, path.rest, `${target.host}:${target.port}`);
    const headers = { ...forwardedHeaders(request, false), ...forwardedFor(request, source, path.rest) };
    await forwardExchange(request, response, {
      open: () => open({ ...target, method: request.method ?? 'GET', headers }),
      failure: (error) =>
        new ApiError(
          503,
          'ServiceUnavailable',
          `error trying to reach service: ${connectionText(error)}${hintFor(node)}`,
        ),
      adapt: showBelow(source, request.method),
    });
  }

  /** Tunnels an upgrade: once the other side has switched protocols, bytes pass both ways untouched. */
  async tunnel(request: ApiRequest, socket: Duplex, head: Buffer, path: ResourcePath, url: URL): Promise<void> {
    const { open, node, ...target } = await this.resolve(path, url);
    const headers = forwardedHeaders(request, true);
    const forwarding = {
      open: () => open({ ...target, method: request.method ?? 'GET', headers }),
      failure: (error: Error) => dialFailure(target, node, error),
    };
    await tunnelExchange(socket, head, forwarding, this.deps.clock);
  }

  /** What a kubelet answers to a GET. Rejects for anything but a 200 with JSON within the limits. */
  json(
    nodeName: string,
    path: string,
    limits: { readonly bytes: number; readonly signal: AbortSignal },
  ): Promise<unknown> {
    const { open, node, ...target } = this.kubelet(nodeName, path, { pooled: true });
    return new Promise((resolve, reject) => {
      const outgoing = open({ ...target, method: 'GET', headers: { accept: 'application/json' } });
      const onAbort = () => outgoing.destroy(abortReason(limits.signal));
      limits.signal.addEventListener('abort', onAbort, { once: true });
      outgoing.once('close', () => limits.signal.removeEventListener('abort', onAbort));
      outgoing.once('error', (error) => reject(dialFailure(target, node, error)));
      outgoing.once('response', (answer) => {
        if (answer.statusCode !== 200) {
          void refusalOf(answer).then(reject);
          return;
        }
        readJson(answer, limits.bytes).then(resolve, reject);
      });
      outgoing.end();
    });
  }

  /**
   * Returns a kubelet's response to a GET as a stream. Rejects for any status but 200, and if the signal aborts first.
   */
  open(nodeName: string, path: string, signal: AbortSignal): Promise<IncomingMessage> {
    const { open, node, ...target } = this.kubelet(nodeName, path);
    return new Promise((resolve, reject) => {
      const outgoing = open({ ...target, method: 'GET', headers: traceHeaders() });
      const onAbort = () => outgoing.destroy(abortReason(signal));
      signal.addEventListener('abort', onAbort, { once: true });
      outgoing.once('close', () => signal.removeEventListener('abort', onAbort));
      outgoing.once('error', (error) => reject(dialFailure(target, node, error)));
      outgoing.once('response', (answer) => {
        if (answer.statusCode === 200) resolve(answer);
        else void refusalOf(answer).then(reject);
      });
      outgoing.end();
    });
  }

  private async resolve(path: ResourcePath, url: URL): Promise<Destination> {
    await this.deps.reads.fresh(undefined);
    const { resource, subresource } = path;
    switch (`${resource}/${subresource}`) {
      case 'pods/log':
        return this.logs(path, url);
      case 'pods/exec':
      case 'pods/attach':
        return this.stream(path, url, subresource);
      case 'pods/portforward': {
        const pod = this.pod(path);
        return this.kubelet(nodeOf(pod), `/portForward/${path.namespace}/${path.name}${url.search}`);
      }
      case 'nodes/proxy':
        return this.nodeProxy(path, url);
      case 'pods/proxy':
        return this.podProxy(path, url);
      case 'services/proxy':
        return this.serviceProxy(path, url);
      default:
        throw methodNotAllowed();
    }
  }

  private pod({ namespace, name }: ResourcePath): Pod {
    return this.deps.reads.present(PODS, namespace, name) as Pod;
  }

  private async hasHost(path: ResourcePath, url: URL): Promise<boolean> {
    await this.deps.reads.fresh(undefined);
    const pod = this.pod(path);
    chooseContainer(pod, url.searchParams.get('container') ?? '');
    return Boolean(pod.spec?.nodeName);
  }

  private logs(path: ResourcePath, url: URL): Destination {
    const pod = this.pod(path);
    const query = new URLSearchParams(url.search);
    const container = chooseContainer(pod, query.get('container') ?? '');
    query.delete('container');
    const text = query.size > 0 ? `?${query.toString()}` : '';
    return this.kubelet(nodeOf(pod), `/containerLogs/${path.namespace}/${path.name}/${container}${text}`);
  }

  private stream(path: ResourcePath, url: URL, kind: string): Destination {
    const pod = this.pod(path);
    const query = new URLSearchParams(url.search);
    const container = chooseContainer(pod, query.get('container') ?? '');
    query.delete('container');
    // kubelets call the streams input, output and error.
    for (const [ours, theirs] of [
      ['stdin', 'input'],
      ['stdout', 'output'],
      ['stderr', 'error'],
    ] as const) {
      const value = query.get(ours);
      query.delete(ours);
      if (value !== null && value !== 'false' && value !== '0') query.set(theirs, '1');
    }
    if (query.has('tty')) query.set('tty', query.get('tty') === 'false' || query.get('tty') === '0' ? '0' : '1');
    if (query.get('tty') === '0') query.delete('tty');
    return this.kubelet(nodeOf(pod), `/${kind}/${path.namespace}/${path.name}/${container}?${query.toString()}`);
  }

  private kubelet(nodeName: string, path: string, { pooled = false } = {}): Destination {
    const { address, port } = this.announced(nodeName);
    const host = this.deps.addresses?.serverHost(nodeName, address) ?? address;
    return {
      host,
      port,
      path,
      node: nodeName,
      open: (options) => dialWithin(this.deps.dialer.request({ ...options, node: nodeName, pooled }), KUBELET_DIAL_MS),
    };
  }

  private readonly endpointHost = (node: string, address: string): string =>
    this.deps.addresses?.endpointHost(node, address) ?? address;

  /** A node's InternalIP, and the port of its kubelet. */
  private announced(nodeName: string): { readonly address: string; readonly port: number } {
    const node = this.deps.store.get({ group: '', resource: 'nodes', namespace: '', name: nodeName }) as
      Node | undefined;
    if (!node) throw notFound(NODES, nodeName);
    const address = internalIps(node)[0];
    if (!address) throw new ApiError(500, 'InternalError', `no preferred addresses found; known addresses: []`);
    const port = node.status?.daemonEndpoints?.kubeletEndpoint?.Port ?? KUBELET_PORT;
    return { address, port };
  }

  /** The kubelet, or what else listens on the node. */
  private nodeProxy(path: ResourcePath, url: URL): Destination {
    const asked = proxiedName(path.name, 'node');
    const kubelet = this.kubelet(asked.name, `${path.rest || '/'}${url.search}`);
    if (asked.port === '' || asked.port === String(kubelet.port)) return kubelet;
    const port = Number(asked.port);
    if (!isPort(port)) throw badRequest(`invalid node request ${JSON.stringify(path.name)}`);
    const host = this.endpointHost(asked.name, this.announced(asked.name).address);
    return webDestination({ host, port }, asked, path, url);
  }

  private podProxy(path: ResourcePath, url: URL): Destination {
    const asked = proxiedName(path.name, 'pod');
    const pod = this.deps.reads.present(PODS, path.namespace, asked.name) as Pod;
    const { host, port } = podTarget(pod, asked);
    return webDestination({ host: this.endpointHost(pod.spec?.nodeName ?? '', host), port }, asked, path, url);
  }

  private serviceProxy(path: ResourcePath, url: URL): Destination {
    const asked = proxiedName(path.name, 'service');
    const service = this.deps.reads.present(SERVICES, path.namespace, asked.name) as Service;
    const { store, random } = this.deps;
    return webDestination(
      serviceTarget({ objects: store, random, endpointHost: this.endpointHost }, service, asked),
      asked,
      path,
      url,
    );
  }
}

const webDestination = (
  target: { readonly host: string; readonly port: number },
  { scheme }: ProxiedName,
  path: ResourcePath,
  url: URL,
): Destination => ({ ...target, path: `${path.rest || '/'}${url.search}`, open: openWeb(scheme) });

function nodeOf(pod: Pod): string {
  if (pod.spec?.nodeName) return pod.spec.nodeName;
  throw badRequest(`pod ${pod.metadata?.name ?? ''} does not have a host assigned`);
}

/** The container that is meant, with upstream's texts when that is unclear. */
export function chooseContainer(pod: Pod, asked: string): string {
  const name = pod.metadata?.name ?? '';
  const names = (list: readonly { name: string }[] | undefined) => (list ?? []).map((container) => container.name);
  const containers = names(pod.spec?.containers);
  const inits = names(pod.spec?.initContainers);
  const all = [...containers, ...inits, ...names(pod.spec?.ephemeralContainers)];
  if (asked !== '') {
    if (all.includes(asked)) return asked;
    throw badRequest(`container ${asked} is not valid for pod ${name}`);
  }
  const chosen = pod.metadata?.annotations?.['kubectl.kubernetes.io/default-container'];
  if (containers.length === 1) return containers[0] ?? '';
  if (chosen !== undefined && containers.includes(chosen)) return chosen;
  const more = inits.length > 0 ? ` or one of the init containers: [${inits.join(' ')}]` : '';
  throw badRequest(
    `a container name must be specified for pod ${name}, choose one of: [${containers.join(' ')}]${more}`,
  );
}

/** Bytes of a kubelet's explanation that are passed on. */
const MAX_REFUSAL_BYTES = 50_000;

/** A kubelet explains in plain text why it has no log; clients expect a Status. */
async function refusalOf(answer: IncomingMessage): Promise<ApiError> {
  const parts: Buffer[] = [];
  let size = 0;
  try {
    for await (const part of answer) {
      parts.push(part as Buffer);
      size += (part as Buffer).length;
      if (size >= MAX_REFUSAL_BYTES) break;
    }
  } catch {
    // What was read has to do.
  }
  const text = Buffer.concat(parts).subarray(0, MAX_REFUSAL_BYTES).toString('utf8').trim();
  if (answer.statusCode === 400) return badRequest(text);
  if (answer.statusCode === 404) return new ApiError(404, 'NotFound', text);
  return new ApiError(answer.statusCode ?? 502, 'InternalError', text);
}

async function readJson(answer: IncomingMessage, limitBytes: number): Promise<unknown> {
  const parts: Buffer[] = [];
  let size = 0;
  for await (const part of answer) {
    size += (part as Buffer).length;
    if (size > limitBytes) throw new ApiError(500, 'InternalError', `the answer has more than ${limitBytes} bytes`);
    parts.push(part as Buffer);
  }
  return JSON.parse(Buffer.concat(parts).toString('utf8'));
}

const hintFor = (node: string | undefined) =>
  node === undefined ? '' : ` (cannot reach the kubelet of node ${node}; "skein check --network" tests the path)`;

const dialFailure = ({ host, port }: Pick<Destination, 'host' | 'port'>, node: string | undefined, error: Error) =>
  new ApiError(
    500,
    'InternalError',
    `error dialing backend: dial tcp ${host}:${port}: ${errorText(error)}${hintFor(node)}`,
  );
