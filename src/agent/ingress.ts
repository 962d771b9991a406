/** The HTTP proxy for Ingresses of this machine, put together. */
import 'reflect-metadata';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { webcrypto } from 'node:crypto';
import { PemConverter, X509CertificateGenerator } from '@peculiar/x509';
import type { Command } from '../host/command.js';
import type { Lister } from '../client/informer.js';
import { createEventRecorder } from '../client/event-recorder.js';
import type { Node } from '../api/types/core-v1.js';
import { hasIpv6, isFreePort } from '../node/ingress/free-port.js';
import { haproxyDirectories } from '../node/ingress/haproxy-process.js';
import { IngressProxy } from '../node/ingress/ingress-proxy.js';
import type { AgentConfig } from './config.js';
import { runsPods } from './config-values.js';
import { machinePorts, type MachinePorts } from './machine-ports.js';
import type { NodeDeps } from './kubelet.js';
import { isReady } from '../api/readiness.js';

export interface IngressSettings {
  readonly config: Pick<
    AgentConfig,
    | 'dataDir'
    | 'ingress'
    | 'ingressHttpPort'
    | 'ingressHttpsPort'
    | 'ingressAccessLog'
    | 'ingressTrustedProxies'
    | 'ingressProxyProtocol'
    | 'ingressMaxConnections'
    | 'ingressLoopbackAuth'
    | 'runtime'
  > &
    MachinePorts;
  readonly nodeName: string;
  readonly command: Command;
  readonly nodes: Lister<Node>;
}

/** Undefined where Ingresses are left to others: by the setting, or since pods have no addresses of their own here. */
export async function createIngress(deps: NodeDeps, settings: IngressSettings): Promise<IngressProxy | undefined> {
  const { config, nodeName, command, nodes } = settings;
  if (!config.ingress || !runsPods(config)) return undefined;
  if (config.ingressProxyProtocol && !config.ingressTrustedProxies?.length) {
    deps.log.warn('ingressProxyProtocol has no effect without ingressTrustedProxies');
  }
  const directories = haproxyDirectories(config.dataDir);
  const events = createEventRecorder(deps, { component: 'skein-ingress' });
  return new IngressProxy(
    {
      ...deps,
      command,
      isFree: isFreePort,
      event: (object, reason, message) => events.event(object, 'Warning', reason, message),
      recordsEvents: () => {
        const names = nodes
          .list()
          .filter(isReady)
          .map(({ metadata }) => metadata.name ?? '');
        return (names.toSorted()[0] ?? nodeName) === nodeName;
      },
    },
    {
      nodeName,
      reservedPorts: machinePorts(config),
      ...directories,
      ipv6: hasIpv6(),
      httpPort: config.ingressHttpPort,
      httpsPort: config.ingressHttpsPort,
      accessLog: config.ingressAccessLog,
      trustedProxies: config.ingressTrustedProxies,
      proxyProtocol: config.ingressProxyProtocol,
      maxConnections: config.ingressMaxConnections,
      loopbackAuth: config.ingressLoopbackAuth,
      defaultCertificate: await defaultCertificate(join(config.dataDir, 'ingress'), deps.clock.nowMs()),
    },
  );
}

const DAY_MS = 86_400_000;
const YEARS = 20;

/** What a client is shown that asks for a host without a certificate; made once. */
async function defaultCertificate(directory: string, nowMs: number): Promise<string> {
  const path = join(directory, 'fallback.pem');
  const present = await readFile(path, 'utf8').catch(() => '');
  if (present.includes('PRIVATE KEY')) return present;
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: 'CN=skein default certificate',
    notBefore: new Date(nowMs - DAY_MS),
    notAfter: new Date(nowMs + YEARS * 365 * DAY_MS),
    signingAlgorithm: algorithm,
    keys,
  });
  const key = PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', keys.privateKey), 'PRIVATE KEY');
  const pem = `${certificate.toString('pem')}\n${key}\n`;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await writeFile(path, pem, { mode: 0o600 });
  return pem;
}
