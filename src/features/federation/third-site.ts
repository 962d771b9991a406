/**
 * `skein link witness`: a third site for linked clusters. It is a member of no cluster, has a CA of its own, and holds
 * nothing of theirs but their CA certificates, addresses and leases.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { silentLogger, type Logger } from '../../base/log.js';
import { noMetrics } from '../../base/metrics.js';
import { systemRandom, uuid } from '../../base/random.js';
import { serveLeases } from './lease/register-files.js';
import { isAddress, validItems, MAX_ADDRESSES } from './links/description.js';
import { FileStore } from './links/file-store.js';
import { LinkManager } from './links/link-manager.js';
import { LinkListener } from './links/listener.js';
import { keepRecords } from './links/record-keeper.js';
import { createLogger } from '../../platform/observability/log.js';
import { ClusterCa } from '../../security/ca/authority.js';

const IDENTITY = 'identity';
const NAME = 'witness';
/** A new certificate is made at each start. It is cut to the life of the CA. */
const CERTIFICATE_MS = 10 * 365 * 24 * 3_600_000;

export interface ThirdSiteOptions {
  readonly dataDir: string;
  readonly host: string;
  readonly port: number;
  /** `host:port` at which clusters reach it. */
  readonly addresses: readonly string[];
}

const baseOf = (log: Logger) => ({ clock: systemClock, random: systemRandom, log, metrics: noMetrics });
const directoryOf = (dataDir: string) => join(dataDir, 'links');

async function open(log: Logger, store: FileStore) {
  const base = baseOf(log);
  const identity = (await store.read()).get(IDENTITY);
  const { clusterId, certPem, keyPem, addresses } = isRecord(identity) ? identity : ({} as Record<string, unknown>);
  if (typeof clusterId !== 'string' || typeof certPem !== 'string' || typeof keyPem !== 'string') {
    throw new Error("the witness's identity file is damaged");
  }
  const ca = await ClusterCa.load(base, certPem, keyPem);
  const issued = await ca.issueServing({ nodeName: NAME, addresses: [], peerId: NAME, lifeMs: CERTIFICATE_MS });
  const tls = { key: issued.keyPem, cert: issued.certPem, ca: ca.bundlePem };
  const links = new LinkManager({
    ...base,
    store,
    clusterId,
    kind: 'witness',
    nodeName: NAME,
    version: '',
    tls: () => tls,
    addresses: () => validItems(addresses, isAddress, MAX_ADDRESSES),
  });
  return { links, tls };
}

/** Starts a witness, which the first start creates. */
export async function startThirdSite(options: ThirdSiteOptions): Promise<Pick<Service, 'stop'>> {
  const log = createLogger({ level: 'info', format: 'text', nowMs: () => systemClock.nowMs() });
  const base = baseOf(log);
  const { dataDir, addresses } = options;
  if (addresses.length === 0 || !addresses.every(isAddress))
    throw new Error('--address must be an IPv4 address or a DNS name, with or without :PORT');
  const store = new FileStore(base, directoryOf(dataDir));
  await store.start();
  if (!store.cached().has(IDENTITY)) {
    const clusterId = uuid(base.random);
    const { certPem, keyPem } = await ClusterCa.create(base, clusterId);
    await store.create(IDENTITY, { clusterId, certPem, keyPem });
  }
  await store.update(IDENTITY, (identity) => ({ ...(identity as object), addresses }));
  const { links, tls } = await open(log, store);
  const listener = new LinkListener((carrier) => links.accept(carrier), { ...options, tls });
  const services = [
    links,
    keepRecords(base, links),
    serveLeases({ links, directory: join(dataDir, 'leases') }),
    listener,
  ];
  const group = new ServiceGroup('witness', services, log);
  await group.start();
  log.info('ready', { witness: links.clusterId, addresses: addresses.join(',') });
  return { stop: () => group.stop().then(() => store.stop()) };
}

/** Serves commands that run alongside a running third site. */
export async function administerThirdSite(dataDir: string): Promise<LinkManager['administration']> {
  if (!existsSync(directoryOf(dataDir))) throw new Error(`${dataDir} has no witness: start one first`);
  const store = new FileStore(baseOf(silentLogger), directoryOf(dataDir));
  return (await open(silentLogger, store)).links.administration;
}
